"""Tests the generated operations and their retry rules."""

import sys

import pytest

from bascule import Repeat, services
from bascule.operations import Operation, Rule, Service
from bascule.v1.queues_pb2 import CreateQueueRequest, ListQueuesRequest

OPERATIONS = {
    it.path: it for service in Service.__subclasses__() for it in vars(service).values() if isinstance(it, Operation)
}
RULES = {path.rpartition("/")[2]: it.rule for path, it in OPERATIONS.items()}
# The first two lines are the list in docs/reference/api.md. The last has those that return a secret only once.
NEVER_REPEATED = """
    PutEvents SendMessage PutLogEvents PurgeQueue PurgeDeadLetters RedriveDeadLetters RedriveDeadLetterQueue
    TestTarget ResendEvent
    ReceiveMessage ChangeMessageVisibility FailMessage PutPartnerEvents UnblockKey
    CreateJoinToken IssueRegionLinkToken CreateAccessKey
"""


class Recorder(services.Services):
    def _send_call(self, call):
        return call


def test_every_unary_operation_of_a_node_has_a_name():
    files = [it.DESCRIPTOR for name, it in sys.modules.items() if name.startswith("bascule.") and name.endswith("_pb2")]
    methods = [it for file in files for service in file.services_by_name.values() for it in service.methods]
    unary = [it for it in methods if not (it.client_streaming or it.server_streaming)]
    paths = {f"/{it.containing_service.full_name}/{it.name}" for it in unary}
    assert paths - OPERATIONS.keys() == {"/bascule.v1.Receiver/DeliverEvents"}


@pytest.mark.parametrize("name", NEVER_REPEATED.split())
def test_an_unknown_outcome_is_not_repeated(name):
    assert RULES[name] == Rule.IF_REFUSED


@pytest.mark.parametrize("name", ["PeekMessages", "DescribeQueueStatus", "GetMetricTotals", "GetQueueArn"])
def test_what_changes_nothing_is_a_read(name):
    assert RULES[name] == Rule.READ


def test_a_read_is_repeated():
    call = Recorder().queues.list_queues(page_size=3)
    assert (call.request, call.repeat) == (ListQueuesRequest(page_size=3), Repeat.FREELY)


def test_each_change_gets_its_own_request_id():
    queues, request = Recorder().queues, CreateQueueRequest()
    first, second = queues.create_queue(request), queues.create_queue(request)
    assert first.repeat == Repeat.FREELY and first.request.request_id.startswith("once-")
    assert len({first.request.request_id, second.request.request_id, request.request_id}) == 3
    assert queues.create_queue(request_id="mine").request.request_id == "mine"


@pytest.mark.parametrize(("fields", "seconds"), [({}, 0), ({"wait_seconds": 15}, 15), ({"use_queue_wait": True}, 20)])
def test_a_long_poll_gets_more_time(fields, seconds):
    assert Recorder().queues.receive_message(**fields).long_poll == seconds


def test_a_wrong_request_is_refused():
    with pytest.raises(TypeError, match="ListQueuesRequest.*CreateQueueRequest"):
        Recorder().queues.list_queues(CreateQueueRequest())
    with pytest.raises(TypeError, match="either"):
        Recorder().queues.list_queues(ListQueuesRequest(), page_size=1)
    with pytest.raises(ValueError, match="colour"):
        Recorder().queues.list_queues(colour=1)
