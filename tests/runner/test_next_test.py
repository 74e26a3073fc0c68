"""Which test starts next, and how many run at once."""

import execution
import processors
import programs


def test_clusters_get_a_third_of_the_jobs():
    cluster, single = (programs.Test("bascule-tests", "daemons", name) for name in ("cluster::a", "cli::a"))
    for running, jobs, expected in [
        ([], 1, cluster),
        ([single], 1, None),
        ([programs.Test("bascule-tests", "daemons", execution.RUNS_ALONE[0])], 6, None),
        ([cluster, single], 6, cluster),
        ([cluster, cluster], 6, single),
        ([cluster, programs.Test("bascule-tests", "daemons", "console::chromium::a")], 6, single),
    ]:
        assert execution.next_test([cluster, single], running, jobs) == expected


def test_known_times_and_then_estimates_decide_the_order():
    names = ["cli::a", "clients::go", "deploy::release::a", "clients::java"]
    tests = [programs.Test("bascule-tests", "daemons", name) for name in names]
    ordered = execution.longest_first(tests, {"daemons clients::java": 0.1})
    assert [test.name for test in ordered] == ["deploy::release::a", "clients::go", "cli::a", "clients::java"]


def test_busy_processors_get_down_to_half_of_the_jobs():
    rows = [(6, 6, 0.0, 5), (3, 6, 0.05, 3), (3, 6, 0.5, 4), (6, 6, 1.0, 6), (1, 1, 0.0, 1), (1, 1, 1.0, 1)]
    for at_once, jobs, idle_share, expected in rows:
        assert execution.adapt(at_once, jobs, idle_share) == expected


def test_waiting_for_a_disk_is_idle_and_guests_count_once():
    assert processors.idle_and_total("cpu  50 0 20 15 5 0 2 8 30 0\ncpu0 1 1 1 1 1 1 1 1 1 1\n") == (20, 100)
