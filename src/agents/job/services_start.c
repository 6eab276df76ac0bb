/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The side of services.h that belongs to `capstan run`. A child starts the
 * services of all nodes by one step, and holds their agents until its socket
 * ends. The program inherits that socket, so it keeps its mount on a shared
 * cluster if `capstan run` is killed.
 */
#include "agents/job/run.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "agents/job/services.h"
#include "base/clock.h"

#define TICK_MS 20
#define START_NS (120 * NS_PER_SEC)
#define END_NS (15 * NS_PER_SEC)

/* @param server  the node's first; 0: it has none of the job's.
 * @param view  the end of the script, from run_view_options(); or NULL. */
static void write_script(struct agent *agent, const struct run *run,
                         unsigned server, bool is_fetcher, const char *view)
{
    FILE *script = agent->script;

    agent->is_held = server == 0;
    agent->tail = view != NULL ? view : "\n";
    if (run_announces(run))
        fputs("export CAPSTAN_ANNOUNCE=1\n", script);
    if (is_fetcher)
        agent_export_aws(script);
    hosts_write_program(script, "part --serve");
    if (run_is_guest(run))
        agent_option(script, "--cluster", run->cluster);
    else
        agent_option(script, "--root", run->root);
    if (run->mount != NULL)
        agent_option(script, "--mount", run->mount_point);
    for (unsigned i = 0; is_fetcher && i < run->npaths; i++)
        if (*run->paths[i].origin != '\0')
            agent_option(script,
                         run->paths[i].is_import ? "--import" : "--mover",
                         run->paths[i].origin);
    if (run->is_anonymous)
        fputs(" --anonymous", script);
    if (server != 0)
        fprintf(script, " --first %u </dev/null", server);
}

/* @param hosts_out  none: this machine alone. */
static int find_hosts(const struct run *run, struct hosts *hosts_out)
{
    if (!run_is_guest(run))
        return hosts_read(run->root, hosts_out) < 0 ? -1 : 0;
    hosts_out->each = 1;
    if (run->agent != NULL)
        snprintf(hosts_out->agent, HOSTS_AGENT_MAX, "%s", run->agent);
    return run->hosts != NULL ? hosts_parse(run->hosts, hosts_out) : 0;
}

/* @return how many agents are ready to start, or 0. */
static unsigned make_agents(const struct run *run, const struct hosts *hosts,
                            const char *view, struct agent *agents)
{
    unsigned nodes = hosts->count > 0 ? hosts->count : 1, count = 0;

    for (unsigned i = 0; i < nodes; i++) {
        /* They are spread evenly, and the first node is one. */
        bool is_fetcher =
            i * SERVICES_FETCHERS_MAX % nodes < SERVICES_FETCHERS_MAX;

        if (!is_fetcher && run->mount == NULL && view == NULL)
            continue;
        if (agent_init(&agents[count], hosts->count > 0 ? hosts->list[i].name
                                                        : "localhost") != 0)
            return 0;
        write_script(&agents[count++], run,
                     run_is_guest(run)  ? 0
                     : hosts->count > 0 ? hosts_first(hosts, i)
                                        : 1,
                     is_fetcher, view);
    }
    return count;
}

/* @return 0, or -1 if a node has not started its services. */
static int start_agents(const struct run *run, const char *command,
                        struct agent *agents, unsigned count)
{
    if (count == 0 ||
        agents_run(command, agents, count, tool_now_ns() + START_NS,
                   "hosts are ready", false) != 0)
        return -1;
    for (unsigned i = 0; i < count; i++)
        if (strncmp(agents[i].verdict, "lacks ", strlen("lacks ")) == 0) {
            run_view_refuse(run, agents[i].host,
                            atoi(agents[i].verdict + strlen("lacks ")));
            return -1;
        }
    return 0;
}

/* The program starts here, which may be a login node. @return 0 or -1. */
static int add_own_view(const struct run *run, const char *view,
                        struct agent *agents, unsigned *count_inout)
{
    struct agent *agent = &agents[*count_inout];
    char holder[PATH_MAX];

    view_node_holder(run->view, holder);
    if (view == NULL || access(holder, F_OK) == 0)
        return 0;
    if (agent_init(agent, "localhost") != 0)
        return -1;
    ++*count_inout;
    write_script(agent, run, 0, false, view);
    return start_agents(run, AGENTS_HERE, agent, 1);
}

/* @return how many nodes have movers, or -1 if a repository has none. */
static int count_fetchers(const struct run *run, const struct agent *agents,
                          unsigned count)
{
    uint64_t served = 0;
    int fetchers = 0;

    for (unsigned i = 0; i < count; i++) {
        uint64_t bits =
            strtoull(agents[i].verdict + strlen("serves "), NULL, 16);

        served |= bits;
        fetchers += bits != 0;
    }
    for (unsigned i = 0; i < run->npaths; i++) {
        if (*run->paths[i].origin == '\0')
            continue;
        /* This host exports, and so sees an --out. */
        if (!(served & 1) && run->paths[i].is_output &&
            run_command(PROCESS_WORDS("capstan", "mover", "--background",
                                      "--root", run->root,
                                      run->paths[i].origin)) != 0)
            return -1;
        if (!(served & 1) && run->paths[i].is_import)
            return tool_fail(run->paths[i].repository,
                             "no node can enter this directory, so none could "
                             "fetch its files; --in copies from this host");
        served >>= 1;
    }
    return fetchers;
}

/* The services of a cluster that is still up stay, and are not waited for. */
static void await_end(struct agent *agents, unsigned count, bool is_due)
{
    uint64_t deadline_ns = tool_now_ns() + END_NS;

    for (unsigned i = 0; i < count; i++)
        agent_release(&agents[i]);
    for (unsigned i = 0; i < count; i++)
        while ((is_due || agents[i].is_held) && !agent_has_ended(&agents[i]) &&
               tool_now_ns() < deadline_ns)
            poll(NULL, 0, TICK_MS);
}

static int hold_services(const struct run *run, int fd)
{
    static struct agent agents[HOSTS_MAX + 1];
    struct hosts hosts = {0};
    char *view = NULL, byte;
    unsigned count = 0;
    int fetchers = -1;

    if (find_hosts(run, &hosts) == 0 &&
        (!run_has_view(run) || (view = run_view_options(run, &hosts)) != NULL))
        count = make_agents(run, &hosts, view, agents);
    if (start_agents(run, hosts.count > 0 ? hosts_agent(&hosts) : AGENTS_HERE,
                     agents, count) == 0 &&
        add_own_view(run, view, agents, &count) == 0)
        fetchers = count_fetchers(run, agents, count);
    run_child_answer(fd, &fetchers, sizeof(fetchers));
    await_end(agents, count, read(fd, &byte, 1) == 1);
    free(view);
    return 0;
}

int run_services_start(struct run *run)
{
    int fetchers;

    if (run->mount == NULL && !run_has_imports(run) && !run_has_view(run) &&
        (run_is_guest(run) || !run_has_outputs(run)))
        return 0;
    if ((run->mount != NULL &&
         deploy_root_spell(run->mount, run->mount_point) != 0) ||
        run_child_start(run, hold_services, &run->services) != 0 ||
        run_child_read(&run->services, &fetchers, sizeof(fetchers)) != 0 ||
        fetchers < 0)
        return -1;
    run->fetchers = (unsigned)fetchers;
    return 0;
}

void run_services_end(struct run *run, bool is_down)
{
    if (run->services.pid > 0 && is_down)
        run_child_answer(run->services.fd, "", 1);
    run_child_end(&run->services);
}
