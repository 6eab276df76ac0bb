# SPDX-License-Identifier: BSD-3-Clause
"""Drawn directories give what datasets or pyarrow.dataset reads, or a refusal with the cause."""
from __future__ import annotations

import json
import os
import random
import shutil
import sys
from typing import Callable, Optional

import datasets
import pyarrow as pa
import pyarrow.dataset
import pyarrow.parquet as pq
import yaml

from converting import (ROUNDS, SEED, convert, follow, indexes, refused, samples, start, values,
                        write)

Splits = dict[str, list[dict[str, object]]]
Drawn = tuple[list[str], Splits, Optional[str]]  # options, the rows, and the cause of a refusal
datasets.disable_progress_bars()
datasets.logging.set_verbosity(datasets.logging.CRITICAL)


def draw_table(rng: random.Random) -> pa.Table:
    count = rng.choice([1, 1, 2, 30])
    return pa.table({"text": [f"row {rng.random()}" for _ in range(count)],
                     "label": [rng.randrange(2) for _ in range(count)]})


def save(path: str, table: pa.Table, **options: object) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    if path.endswith(".parquet"):
        pq.write_table(table, path, 7)
    elif path.endswith(".arrow"):
        with pa.ipc.new_file(path, table.schema) as writer:
            writer.write_table(table)
    elif path.endswith(".csv"):
        table.to_pandas().to_csv(path, index=False, sep=options.get("sep", ","),
                                 header="names" not in options)
    elif "field" in options:
        write(path, json.dumps({"version": 1, "rows": table.to_pylist()}))
    else:
        write(path, "".join(json.dumps(row) + "\n" for row in table.to_pylist()))


def write_card(top: str, **card: object) -> None:
    write(f"{top}/README.md", f"---\n{yaml.safe_dump(card)}---\n# A card\n")


def draw_repository(rng: random.Random, top: str) -> Drawn:
    form = rng.choice(["parquet", "parquet", "csv", "jsonl"])
    options = rng.choice([{}, *{
        "parquet": [{}, {"columns": ["text"]}],
        "csv": [{"sep": "|"}, {"names": ["a", "b"]}, {"skiprows": [1]}],
        "jsonl": [{"field": "rows"}]}[form]])
    configs, cause = [], None
    for name in rng.sample(["en", "de"], rng.randint(1, 2)):
        splits, layout = rng.sample(["train", "test", "validation"], 2), rng.choice(
            ["data/{}-0000{}-of-00002", "{}/dev_tools_{}", "my_{}_{}"])
        for split in splits:
            for number in range(2):
                table = pa.concat_tables([draw_table(rng), draw_table(rng)])
                save(f"{top}/{name}/{layout.format(split, number)}.{form}", table, **options)
        listed = [{"split": "own_" + split, "path": f"{name}/{layout.format(split, '*')}.*"}
                  for split in splits]
        configs.append({"config_name": name, **options,
                        **rng.choice([{"data_dir": name}, {"data_files": listed}])})
    for leftover in rng.sample([f"en/.hidden/train.{form}", f"en/__pycache__/train.{form}",
                                f"de/.train.{form}", ".git/train.parquet"], 2):
        save(f"{top}/{leftover}", draw_table(rng))
    card: dict[str, object] = {"configs": configs}
    if not options and rng.random() < 0.4:
        label = rng.choice(["float32", {"class_label": {"names": ["bad", "good"]}}])
        card["dataset_info"] = [{"config_name": name, "features": [
            {"name": "text", "dtype": "string"}, {"name": "label", "dtype": label}]}]
    write_card(top, **card)
    if "-of-" in layout and rng.random() < 0.3:
        save(f"{top}/{name}/data/{split}-00001-of-00002-0a1b.{form}", table, **options)
        cause = "two series of shards" if "data_dir" in configs[-1] else None
    loaded = datasets.load_dataset(top, name, cache_dir="cache")
    return ["--config", name], {split: own.to_list() for split, own in loaded.items()}, cause


def draw_saved(rng: random.Random, top: str) -> Drawn:
    """Saving again leaves the shards of the first time, and map() leaves its caches."""
    is_dict, names = rng.random() < 0.5, rng.sample(["train", "test", "validation"], 2)
    for shards in 3, 2:
        splits = {name: datasets.Dataset(pa.concat_tables([draw_table(rng) for _ in range(3)]))
                  for name in (names if shards == 2 or not is_dict else [*names, "old"])}
        if is_dict:
            datasets.DatasetDict(splits).save_to_disk(top, num_shards=dict.fromkeys(splits, shards))
        for name in () if is_dict else names:
            splits[name].save_to_disk(f"{top}/{name}", num_shards=shards)
    datasets.load_from_disk(f"{top}/{names[0]}").map(lambda row: {"label": 7})
    return [], {name: datasets.load_from_disk(f"{top}/{name}").to_list() for name in names}, None


def draw_tree(rng: random.Random, top: str) -> Drawn:
    form, cause = rng.choice(["parquet", "parquet", "arrow", "csv", "json"]), None
    levels = rng.sample([["year=9", "year=2024"], ["month=01", "month=11"], ["a", "b"],
                         ["place=a%2Fb", "place=7", "place=__HIVE_DEFAULT_PARTITION__"]],
                        rng.randint(0, 2))
    for number in range(rng.randint(1, 4)):
        directory = "/".join([top, *(level[number % len(level)] for level in levels)])
        save(f"{directory}/part-0000{number}-c000.{form}", draw_table(rng))
    for leftover in rng.sample([f"_temporary/0/part-0.{form}", f".part-0.{form}", "_SUCCESS",
                                "_old.parquet" if form == "parquet" else f".trash/a.{form}"], 2):
        save(f"{top}/{leftover}", draw_table(rng))
    rows = pyarrow.dataset.dataset(top, format=form, partitioning="hive").to_table().to_pylist()
    if rng.random() < 0.3:
        leftover, cause = rng.choice([
            ("notes.txt", "notes.txt: not Parquet"), (f"a.{form}.bak", "bak: not Parquet"),
            ("a.jsonl" if form == "csv" else "a.csv", "have different formats"),
            ("_delta_log/0.json", "Delta Lake"), (".hoodie/hoodie.properties", "Hudi")])
        save(f"{top}/{leftover}", draw_table(rng))
    return [], {"": rows}, cause


def test_drawn_directories() -> None:
    draws: list[Callable[[random.Random, str], Drawn]] = [
        draw_repository, draw_tree, draw_repository, draw_tree, draw_saved]
    for round in range(ROUNDS):
        draw, top = draws[round % len(draws)], f"{os.getcwd()}/{round}"
        options, wanted, cause = draw(random.Random(f"{SEED} {round}"), top)
        if cause:
            refused(top, *options, says=cause)
            continue
        convert(top, *options)
        found = {name[:-len(".index")]: values(name) for name in indexes()}
        if draw is draw_tree:  # Capstan sorts year=9 before year=2024
            for rows in *found.values(), *wanted.values():
                rows.sort(key=lambda row: str(row["text"]))
        assert found == wanted, (round, found, wanted)


def without_datasets(*words: str) -> tuple[int, str]:
    shutil.rmtree("out", ignore_errors=True)
    return start(*words, "out", before=lambda: sys.modules.update(datasets=None))()


def test_plain_parquet_needs_no_datasets() -> None:
    tables = {name: pa.table({"file": [name]}) for name in
              ("no/a", "no/deep/b", "no/c", "en/train", "en/test")}
    for name, table in tables.items():
        save(f"in/{name}.parquet", table)
    configs = [{"config_name": "no", "data_files": [
        {"split": "train", "path": ["no/**/b.*", "no/[a].parquet"]},
        {"split": "held", "path": "no/c*"}]}, {"config_name": "en", "data_dir": "en"}]
    write_card("in", configs=configs)
    refused("in", says="choose a configuration by --config: no, en")
    for name in "no", "en":
        assert without_datasets("in", "--config", name)[0] == 0
        assert {index[:-len(".index")]: values(index) for index in indexes()} == {
            split: own.to_list() for split, own in
            datasets.load_dataset("in", name, cache_dir="cache").items()}
    os.remove("in/no/c.parquet")
    convert("in", "--config", "no", says="missing: no/c*")
    convert("in", "--include", "en/*", says="README.md is not applied")
    write_card("in", configs=[configs[0], {**configs[1], "default": True, "columns": ["file"]}])
    status, said = without_datasets("in")
    assert status == 1 and "taking the configuration en" in said, said
    assert "columns" in said and "pip install 'datasets>=3.2'" in said, said
    for module, cause in (datasets, "datasets 2.21.0 is too old"), (pa, "pyarrow 2.21.0 is too"):
        status, said = start("in", "out", before=lambda: setattr(module, "__version__", "2.21.0"))()
        assert status == 1 and cause in said, said
    datasets.Dataset(tables["no/a"]).save_to_disk("saved")
    assert without_datasets("saved")[0] == 0 and values() == [{"file": "no/a"}]


def test_types_of_a_repository_are_those_of_datasets() -> None:
    turns = [[{"role": "user"}, {"role": "tool", "call": 1}], []]
    write("chats/a.jsonl", "".join(json.dumps({"turns": own}) + "\n" for own in turns))
    write("late/a.csv", "n,text\n" + "1,a\n" * 10000 + ",b\n")
    write("wrong/a.csv", "n,text\n" + "1,a\n" * 10000 + "x,b\n")
    for top in "chats", "late", "wrong":
        write_card(top, configs=[{"config_name": "default", "data_files": "a.*"}])
    for top in "chats", "late":
        convert(top)
        assert values() == list(datasets.load_dataset(top, cache_dir="cache")["train"])
    assert "'x'" in refused("wrong", says="wrong/a.csv: ")


def test_classes_are_the_same_in_all_splits() -> None:
    for split, names in ("train", ["ant", "bee", "cat"]), ("test", ["bee", "cat"]):
        datasets.Dataset.from_dict({"kind": names}).class_encode_column("kind").to_parquet(
            f"in/{split}.parquet")
    refused("in", says="the numbers in column kind stand for different classes")
    convert("in/train.parquet", says="label: kind, of the classes ant, bee, cat")
    assert [sample.label for sample in samples()] == [0, 1, 2]


def test_series_of_shards() -> None:
    for name in "00000-of-00002", "00001-of-00002", "00000-of-00001":
        save(f"in/data/train-{name}.parquet", pa.table({"file": [name]}))
    refused("in", says="two series of shards (of 00001, 00002)")
    convert("in", "--exclude", "*-of-00002*")
    assert values() == [{"file": "00000-of-00001"}]
    convert(*(f"in/data/{name}" for name in os.listdir("in/data")))
    assert len(values()) == 3
    os.makedirs("snapshot")
    os.symlink("../in/data/train-00000-of-00002.parquet", "snapshot/train-00000-of-00002.parquet")
    convert("snapshot", says="only 1 of the 2 files")


def test_pictures_of_a_repository_are_left_to_write() -> None:
    from PIL import Image
    for name in "cat", "dog":
        os.makedirs(f"in/train/{name}")
        Image.new("L", (2, 2)).save(f"in/train/{name}/a.png")
    write_card("in", configs=[{"config_name": "default", "data_dir": "train"}])
    follow(refused("in", says="In Python"))
    assert [(sample.label, sample.value["image"]["bytes"][1:4]) for sample in samples()] == \
        [(0, b"PNG"), (1, b"PNG")]
