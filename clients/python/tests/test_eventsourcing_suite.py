"""The `eventsourcing` library's own tests of a persistence module."""

import os
from uuid import uuid4

import pytest
import tidings.eventsourcing as module
from eventsourcing.tests import application, persistence
from eventsourcing.utils import Environment

literal_ids = pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="asserts the notification IDs 1, 2, 3, but creating an aggregate also takes a number",
)


@pytest.fixture(autouse=True)
def environment(request, server, monkeypatch):
    """Configures the module, and gives each test a factory with an empty org."""
    for name, value in server.environment().items():
        monkeypatch.setenv(name, value)
    request.instance.env = Environment(f"test-{uuid4()}", os.environ)
    factory = request.instance.factory = module.TidingsFactory(request.instance.env)
    yield
    factory.close()


class TestAggregateRecorder(persistence.AggregateRecorderTestCase):
    def create_recorder(self):
        return self.factory.aggregate_recorder()


class TestSnapshotRecorder(persistence.AggregateRecorderTestCase):
    def create_recorder(self):
        return self.factory.aggregate_recorder("snapshots")


class TestApplicationRecorder(persistence.ApplicationRecorderTestCase):
    EXPECT_CONTIGUOUS_NOTIFICATION_IDS = False

    def create_recorder(self):
        return self.factory.application_recorder()

    @literal_ids
    def test_insert_select(self):
        super().test_insert_select()

    def test_insert_subscribe(self):
        self.optional_test_insert_subscribe()


class TestNonInterleavingIds(persistence.NonInterleavingNotificationIDsBaseCase):
    def create_recorder(self):
        return self.factory.application_recorder()


class TestTrackingRecorder(persistence.TrackingRecorderTestCase):
    def create_recorder(self):
        return self.factory.tracking_recorder()


class TestProcessRecorder(persistence.ProcessRecorderTestCase):
    def create_recorder(self):
        return self.factory.process_recorder()


class View(module.TidingsTrackingRecorder):
    pass


class TestFactory(persistence.InfrastructureFactoryTestCase):
    def expected_factory_class(self):
        return module.TidingsFactory

    def expected_aggregate_recorder_class(self):
        return module.TidingsAggregateRecorder

    def expected_application_recorder_class(self):
        return module.TidingsApplicationRecorder

    def expected_tracking_recorder_class(self):
        return module.TidingsTrackingRecorder

    def tracking_recorder_subclass(self):
        return View

    def expected_process_recorder_class(self):
        return module.TidingsProcessRecorder


class TestExampleApplication(application.ExampleApplicationTestCase):
    expected_factory_topic = "tidings.eventsourcing.factory:TidingsFactory"


class TestApplication(application.ApplicationTestCase):
    @literal_ids
    def test_save_returns_recording_event(self):
        super().test_save_returns_recording_event()
