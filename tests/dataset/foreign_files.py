# SPDX-License-Identifier: BSD-3-Clause
"""Files that other projects' own writers made, of the data that test_formats.py says:
zlib, then base 85.

    MDS       MDSWriter of MosaicML's streaming 0.13
    MEGATRON  MMapIndexedDatasetBuilder of Megatron-LM, February 2024
"""
import base64
import os
import zlib

MDS = {
    "index.json":
        "c-rkyL2kn!5c~?_Y(;hwC277=Mb_FTHYzL@;I@h7zjqfLDN(OI)(2q5Gs7~o3<LNs$g_B#W$Vmju~y"
        "i+PGg@~IbtshAvH$cuEs&!ZTT3Y=M6jX9&YD}6xBgqh+1<HtjZbMLa$hCpiw57TjvuK)prVx?n7aCw"
        "g-LBcAShU#HkSbLgX{AS!qYFLeLILnE%PE^A;juY3X4^3=oE##2yb{bq5g$&$5A_cuZEOCN?F1o7LI"
        "eVlp18x96OBS@;QHN0ac55lvegZ8hI~EK8z3m0u^@61wa0aW4-_3IByZ3a@?@zCZnW;g?s%@&j&@?t"
        "1",
    "shard.00000.mds":
        "c-obayH3L}6o#EPDpgSt6G)vR&l!3_fI4tf5OgUBu_4qriQ7a?oGMOHxk<nTBP-$sSdduy0*E(Y<}D"
        "CYDaUnyj9}^b9REJ&|72$oLL~*EONe)fZU&)KY=?e7U@gk*(D7J@<GOZ$d#r<X4SOsWsqKd(u2n_J<"
        "47dtkSHR@^*(e|7V#lSi4P+Il^$L|I#e|K#G?LW*bbwK64SxNI1am%@$@+NPUJZ2`@XI%>)L{@$y)5"
        "PGw4N>b1!7jDDQAPi~<tF83zs*)-K_$bP_Ydw&i<)Ct8-uWsr_&lvq^H4fvTU2o>UHx4Bg;lnPK58{"
        "5Vn<cx^C*hjB-9MW{dSl=Jq+vZvhp&6t+-0~-oQDd`dJZ_j*qp@5<bDxJU)ygV-_)db!{Sh;lU>wJ4"
        "o2F@*Vu9X6h1$!<b(;A3L%dj##EJ?|it^3O|CebIJIx%T*|YlFe407_edVfTR@JOvW-?zs7OXG",
    "shard.00001.mds":
        "c-muTU|^79WMG&C#5_z43>`pRt(2UfQ<|F>pPHAPpOTrEUaVxL5Uo^@m#(Cvpp=<c0;1A#@)JvpjX="
        "!ek|Ge5my%dilvrt13RGcerW6Ylf|`?;n41bQBQrNKJr$%lCow5C2dp_czX&W+l3D>axFkP2HLn<1d"
        "vRtJM0;LoPL7U(g^q%Wjsk=YA|Wbs3yM;Ui!<}{fC?dUN@@8;xrrq}zEW;VG05nQ#NrHyNgzESW8-r"
        "&b2C9o%nb~HLS?B%P$P_L{edCF4#ZqQ+!^5K&dVhQV)A-=xC8-dCJ^QTk$<nuDh5(wo-U3d6?2kP(j"
        "KQIBqSsyfB;bZ4})02R`v`ai^0>?&t;ucLK6cVIM`<#-j<Q7V9dh8z`)4J#Kg=DvzLcddmlbXM6#FB"
        "i9x1umO&k|y^L^s8=&@@u&~1HWnqEY%txxtPamZt+uXsR6mU!+4cTTUxXlZoHk-1rA#7%41pt}On<W",
}
MEGATRON = {
    "t.bin":
        "c-muNU}xZC5M_{IP-f6#Fl4Y`uxD^%@MQ>Lh-OG)$YdyBC}#iwH6jEs",
    "t.idx":
        "c-r&z^>p!ciC|!0WPkt;b|`}tN;5M+Bw2u%2`bJAWy1g)Of!@gfYKsRS`JDpFrWfPBs&<Oc7OoP4FG"
        "Jf0<!",
}


def write(files, path):
    for name, text in files.items():
        with open(os.path.join(path, name), "wb") as file:
            file.write(zlib.decompress(base64.b85decode(text)))
