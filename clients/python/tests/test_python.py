"""Tests of what only Python has. TestPrograms runs them beside the context folder shop, with the queue python."""

import asyncio
import contextlib
import os
import pickle
import signal
import threading
import unittest
from datetime import timedelta
from unittest import mock

import weida
from weida._node import Failure
from weida._worker import Leases

QUEUE = "python"


class Blocking(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(weida.Client("shop"))

    def receive(self):
        """Accepts one job, and returns it with the thread of its handler."""
        stop, seen = threading.Event(), []
        self.client.work(QUEUE, lambda job: (seen.append((job, threading.current_thread())), stop.set()), stop=stop)
        return seen[0]

    def test_one_handler_runs_in_the_calling_thread(self):
        self.client.publish(QUEUE, bytearray(b"x"), ttl=timedelta(hours=1))
        self.assertIs(self.receive()[1], threading.current_thread())

    def test_context_file_stands_for_its_folder(self):
        with weida.Client("shop/context.yaml") as client:
            client.publish(QUEUE, "x")
        self.assertEqual(self.receive()[0].text, "x")

    def test_argument_of_a_wrong_type_is_named(self):
        self.assertRaisesRegex(ValueError, "a key is a str", self.client.publish, QUEUE, "x", key=17)
        self.assertRaisesRegex(TypeError, "delay is a number", self.client.publish, QUEUE, "x", delay="5s")

    def test_child_publishes_after_a_fork(self):
        self.client.publish(QUEUE, "parent")
        if (pid := os.fork()) == 0:
            try:
                self.client.publish(QUEUE, "child")
                self.client.close()
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(pid, 0)[1], 0)
        self.assertEqual([self.receive()[0].text for _ in range(2)], ["parent", "child"])

    def test_exit_in_a_handler_releases_the_job_and_restores_the_signals(self):
        def leave(_):
            raise SystemExit(3)

        self.client.publish(QUEUE, "x")
        before = signal.getsignal(signal.SIGINT)
        self.assertRaises(SystemExit, self.client.work, QUEUE, leave)
        self.assertIs(signal.getsignal(signal.SIGINT), before)
        self.assertEqual(self.receive()[0].attempt, 2)

    def test_signal_that_another_thread_gets_stops_the_worker(self):
        def handle(_):
            threading.Timer(0.05, lambda: signal.pthread_kill(threading.get_ident(), signal.SIGTERM)).start()

        self.client.publish(QUEUE, "x")
        self.assertIsNone(self.client.work(QUEUE, handle))

    def test_keyboard_interrupt_stops_a_worker_that_has_an_event(self):
        self.client.publish(QUEUE, "x")
        with self.assertRaises(KeyboardInterrupt), self.assertLogs("weida"):
            self.client.work(QUEUE, lambda _: signal.raise_signal(signal.SIGINT), stop=threading.Event())
        self.assertEqual(self.receive()[0].attempt, 2)

    def test_async_handler_accepts_nothing(self):
        async def handle(_):
            pass

        self.client.publish(QUEUE, "x")
        self.assertRaises(TypeError, self.client.work, QUEUE, handle)
        with self.assertLogs("weida"):
            self.assertRaises(TypeError, self.client.work, QUEUE, lambda job: handle(job))
        self.assertEqual(self.receive()[0].attempt, 2)

    def test_text_is_no_batch(self):
        self.assertRaises(TypeError, self.client.publish_batch, QUEUE, "abc")

    def test_error_can_be_pickled(self):
        with self.assertRaises(weida.Refused) as caught:
            self.client.publish("missing", "x", key="k")
        copy = pickle.loads(pickle.dumps(caught.exception))
        self.assertEqual((copy.code, copy.key), ("E1001", "k"))

    def test_closed_client_raises(self):
        self.client.close()
        self.assertRaises(RuntimeError, self.client.publish, QUEUE, "x")


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_cancellation_releases_the_running_job_and_withdraws_the_other(self):
        begun, stop, attempts = asyncio.Event(), asyncio.Event(), {}

        async def hang(_):
            begun.set()
            await asyncio.Future()

        async def count(job):
            attempts[job.text] = job.attempt
            if len(attempts) == 2:
                stop.set()

        async with weida.AsyncClient("shop") as client:
            await client.publish_batch(QUEUE, ["running", "waiting"])
            working = asyncio.create_task(client.work(QUEUE, hang, batch=2))
            await begun.wait()
            working.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await working
            self.assertTrue(working.cancelled())
            await client.work(QUEUE, count, stop=stop)
        self.assertEqual(attempts, {"running": 2, "waiting": 1})

    async def test_settle_leaves_time_for_a_retry_within_the_lease(self):
        cluster = mock.Mock(send=mock.AsyncMock(side_effect=[Failure("slow")] * 3 + [Failure("end", temporary=False)]))
        leases = Leases(cluster, QUEUE)
        leases.held.add("receipt")
        leases.settle("receipt", "extend")
        with self.assertRaises(weida.Refused):
            await leases.send_forever(6, asyncio.Event())
        self.assertEqual([call.args[2] for call in cluster.send.call_args_list], [1.5, 3, 5, 5])
