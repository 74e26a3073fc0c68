"""Tests the schedules that reminders become, and the order of their calls."""

from datetime import UTC, datetime, timedelta, timezone

import pytest

from bascule import Error, Kind, reminders, services
from bascule.v1.queues_pb2 import GetQueueArnRequest, GetQueueArnResponse
from bascule.v1.schedules_pb2 import CreateScheduleResponse

NOW = datetime(2030, 1, 1, tzinfo=UTC)
REMINDER = reminders.build("order-1", NOW, {"id": "é"}, NOW)
EXISTS, MISSING = "RESOURCE_ALREADY_EXISTS", "RESOURCE_NOT_FOUND"


class Server(services.Services):
    """Refuses the calls for schedules with these reasons, and then accepts them."""

    def __init__(self, *reasons, text="refused"):
        self.reasons, self.text, self.requests, self.lookups = list(reasons), text, [], 0

    def _send_call(self, call):
        if isinstance(call.request, GetQueueArnRequest):
            self.lookups += 1
            return GetQueueArnResponse(arn=f"arn:aws-cn:sqs:r:123:{call.request.queue_name.rpartition(':')[2]}")
        self.requests.append(call.request)
        if self.reasons:
            raise Error(Kind.REFUSED, self.text, self.reasons.pop(0))
        return CreateScheduleResponse()


@pytest.mark.parametrize(
    ("when", "expected"),
    [
        (timedelta(days=1), "2030-01-02T00:00:00"),
        (timedelta(microseconds=1), "2030-01-01T00:00:01"),
        (timedelta(seconds=-1.5), "2029-12-31T23:59:59"),
        (datetime(2031, 1, 1, 1, 59, 59, 1, timezone(timedelta(hours=2))), "2031-01-01T00:00:00"),
    ],
)
def test_the_time_is_in_utc_and_never_early(when, expected):
    assert reminders.build("a", when, "b", NOW).expression == f"at({expected})"


@pytest.mark.parametrize(
    ("when", "body", "error", "text"),
    [
        (60, "b", TypeError, "when must be a datetime or a timedelta"),
        (NOW.replace(tzinfo=None), "b", ValueError, "time zone"),
        (timedelta.max, "b", ValueError, "9999"),
        (NOW, "", ValueError, "body .* empty"),
        (NOW, {"at": NOW}, TypeError, r"body\['at'\] has the type datetime"),
    ],
)
def test_a_bad_argument_is_refused(when, body, error, text):
    with pytest.raises(error, match=text):
        reminders.build("a", when, body, NOW)


@pytest.mark.parametrize("name", ["order:1", "", "a" * 65, "é", "a\n", "a/b"])
def test_a_bad_name_is_refused_before_any_call(name):
    server = Server()
    for call in (lambda: reminders.build(name, NOW, "b", NOW), lambda: reminders.Reminders(server).cancel("q", name)):
        with pytest.raises(ValueError, match=r"1 to 64 characters from `\.-_A-Za-z0-9`") as raised:
            call()
        assert isinstance(raised.value, Error) and raised.value.reason == "VALIDATION_FAILED"
    assert server.requests == []


@pytest.mark.parametrize("name", [".-_AZaz09", "a" * 64])
def test_a_good_name_is_kept(name):
    assert reminders.build(name, NOW, "b", NOW).name == name


@pytest.mark.parametrize(
    ("queue", "name", "message_group"),
    [("q", "q", ""), ("arn:aws-cn:sqs:r:123:q", "q", ""), ("q.fifo", "q.fifo", "order-1")],
)
def test_the_schedule(queue, name, message_group):
    server = Server()
    client = reminders.Reminders(server)
    client.put(queue, REMINDER)
    client.put(queue, REMINDER)
    request = server.requests[0]
    assert (request.group_name, request.name, server.lookups) == (f"reminders-{name}", "order-1", 1)
    assert (request.target.role_arn, request.target.input) == (
        f"arn:aws-cn:iam::123:role/reminders-{name}",
        '{"id":"é"}',
    )
    assert request.target.sqs_parameters.message_group_id == message_group


def test_a_reminder_that_runs_while_it_is_replaced_is_created_again():
    server = Server(EXISTS, MISSING)
    reminders.Reminders(server).put("q", REMINDER)
    assert [type(it).__name__[:6] for it in server.requests] == ["Create", "Update", "Create"]
    assert len({it.request_id for it in server.requests}) == 3
    assert server.requests[1].target == server.requests[0].target


@pytest.mark.parametrize(
    ("reasons", "text", "names_setup"),
    [
        ([MISSING], "no group", True),
        (["ACCESS_DENIED"], "denied", True),
        (["VALIDATION_FAILED"], "no arn:aws-cn:iam::123:role/reminders-q", True),
        (["VALIDATION_FAILED"], "bad name", False),
        ([EXISTS, MISSING] * 100, "raced", False),
    ],
)
def test_an_error_names_the_setup_if_that_helps(reasons, text, names_setup):
    with pytest.raises(Error) as raised:
        reminders.Reminders(Server(*reasons, text=text)).put("q", REMINDER)
    assert (raised.value.reason, "`bascule reminder setup q`" in str(raised.value)) == (reasons[0], names_setup)


def test_cancel():
    client = reminders.Reminders(Server("ACCESS_DENIED", MISSING))
    with pytest.raises(Error, match="ACCESS_DENIED"):
        client.cancel("q", "a")
    assert [client.cancel("q", "a"), client.cancel("q" * 54, "a")] == [False, True]
    with pytest.raises(ValueError, match="1 to 54 characters, but has 55"):
        client.cancel("q" * 55, "a")
