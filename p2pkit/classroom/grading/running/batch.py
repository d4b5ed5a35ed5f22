"""Grade many submissions in parallel, each in a separate process.

Each result is stored immediately, so a killed batch resumes where it stopped, and a
submission that crashes its grading process does not affect the others.
"""

import gc
import os
import signal
import socket
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from multiprocessing import connection, get_context, resource_tracker
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec import structs

from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.notebooks import Submission, Unreadable
from p2pkit.classroom.grading.result_facts import Fact, NotUnicode
from p2pkit.classroom.grading.results import Record, Store
from p2pkit.classroom.grading.running.grader import (
    Grader,
    Policy,
    key_of,
    refused_result,
)
from p2pkit.classroom.grading.running.visible import run_visible
from p2pkit.classroom.grading.submissions.migration import with_facts
from p2pkit.classroom.lab_files.release import Course
from p2pkit.classroom.sandbox.sandbox import SandboxUnavailable
from p2pkit.cluster.backends.supervisor import raise_file_limit
from p2pkit.core import LabError
from p2pkit.harness.support.worker_processes import safe_path
from p2pkit.runtime.debuggers import undebugged_children

SLOW_TO_LOAD = ("nbformat", "p2pkit.sim", "p2pkit.net")
"""Modules that grading imports lazily; preloaded once for all submissions."""

INTERRUPTED = 130
"""Exit status of a grader interrupted by Ctrl-C: 128 plus the signal number."""

TIMEOUT_S = 2400.0
"""Real time after which a grade is withheld; the limits of checks give a grade."""

NOT_UNICODE = (
    "it is not a notebook in UTF-8: save it in Jupyter, or as UTF-8 in a text editor, "
    "and submit it again"
)


class Task(msgspec.Struct, frozen=True):
    """A submission to grade, with everything needed to grade it."""

    submission: Submission  # the file and its student
    course: Path  # the course folder
    store: Path  # the folder of stored results
    policy: Policy  # how to grade
    visible: bool = False  # whether to run its notebook with nbval as well

    def key(self, data: bytes) -> str:
        """Return a digest of everything that a file's grade depends on."""
        slug = self.submission.slug
        team = self.submission.team
        return key_of(data, slug, Course(self.course), self.policy, team)


class Outcome(msgspec.Struct, frozen=True):
    """The result of a task, its duration, and whether it came from the cache."""

    submission: Submission
    record: Record
    seconds: float = 0.0
    was_kept: bool = False


def grade(task: Task, processor: int | None = None) -> Record:
    """Grade one submission in this process, and store the result.

    A grader and its nodes run alternately. Pinned to one processor, that takes three
    quarters of the time: on two, each waits for the other processor to wake up.
    """
    # The batch handles Ctrl-C: exit silently, and store no partial result.
    signal.signal(signal.SIGINT, lambda *_: os._exit(INTERRUPTED))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGINT])
    if processor is not None:
        with suppress(OSError):  # the processor may no longer be available
            os.sched_setaffinity(0, {processor})
    gc.freeze()  # skip loaded objects; runs are collected after each case
    submission = task.submission
    course = Course(task.course)
    data = notebooks.content(submission.path)
    grader = Grader(course, submission.slug, task.policy)
    raise_file_limit()  # each node's process has a socket here
    try:
        result = grader.grade(submission, data)
    except (SandboxUnavailable, OSError, MemoryError) as error:
        why = f"the machine could not grade it ({str(error) or 'out of memory'}); free "
        why += "memory, raise ulimit -n and -u or lower --jobs, and grade it again"
        return _store(task, _refusal(task, data, why))  # no key: never reused
    visible = None
    if task.visible and not result.refused:
        notebook = grader.restore(grader.ticket_holder(submission, data), data).notebook
        package = course.package(submission.slug)
        visible = run_visible(notebook, package=package, trust=task.policy.trust)
    return _store(task, Record(task.key(data), result, visible))


def _store(task: Task, record: Record) -> Record:
    try:
        Store(task.store).put(task.submission, record)
    except OSError as error:
        why = f"cannot write {error.filename}: {error.strerror}"
        raise SystemExit(why) from None
    return record


class _Job(NamedTuple):
    """A running grading job: its process, task, start time and processor."""

    process: BaseProcess
    task: Task
    began_s: float
    processor: int | None


def _processors() -> list[int]:
    """Return the usable processors, rotated so that concurrent batches spread out."""
    if not hasattr(os, "sched_getaffinity"):
        return []
    processors = sorted(os.sched_getaffinity(0))
    first = os.getpid() % len(processors)
    return processors[first:] + processors[:first]


@contextmanager
def _interrupt_socket() -> Iterator[socket.socket]:
    """Yield a socket that becomes readable after Ctrl-C.

    An exception that a signal handler raises is lost if it occurs in a finalizer, and
    finalizers of ended processes run here constantly, so the handler only writes.
    """
    reader, writer = socket.socketpair()
    with reader, writer:
        if threading.current_thread() is not threading.main_thread():
            yield reader  # only the main thread receives signals
            return
        usual = signal.signal(signal.SIGINT, lambda *_: writer.send(b"!"))
        try:
            yield reader
        finally:
            signal.signal(signal.SIGINT, usual)


class Batch:
    """Grades tasks, `jobs` at a time.

    `tasks`: what to grade. `jobs`: number of parallel processes. `fresh`: whether to
    ignore cached results.
    """

    def __init__(
        self, tasks: Sequence[Task], jobs: int, *, fresh: bool = False
    ) -> None:
        self.todo = deque(tasks)
        self.jobs = jobs
        self.fresh = fresh
        self._running: dict[int, _Job] = {}
        # By key, for the other members of a team
        self._team_records: dict[str, Record] = {}
        self._processors = _processors()
        # Fork from a single-threaded server that has preloaded the modules.
        self._context: Any = get_context("forkserver")
        self._context.set_forkserver_preload([__name__, *SLOW_TO_LOAD])

    def run(self, on_begin: Callable[[Submission], None]) -> Iterator[Outcome]:
        """Yield an outcome for each task, in order of completion.

        Raises `LabError` before the first if a lab's source does not fit its checks.
        """
        # An invalid lab would crash each process and replace the stored results.
        for task in {task.submission.slug: task for task in self.todo}.values():
            Grader(Course(task.course), task.submission.slug, task.policy)
        with _interrupt_socket() as self._interrupt:
            try:
                while self.todo or self._running:
                    yield from self._start_jobs(on_begin)
                    yield from self._collect_finished()
            finally:
                for job in self._running.values():
                    job.process.kill()
                    job.process.join()

    def _start_jobs(self, on_begin: Callable[[Submission], None]) -> Iterator[Outcome]:
        while self.todo and len(self._running) < self.jobs:
            self._wait(0.0)
            task = self.todo.popleft()
            if known := self._cached_outcome(task):
                yield known
                continue
            on_begin(task.submission)
            taken = Counter(job.processor for job in self._running.values())
            processor = min(self._processors, key=lambda cpu: taken[cpu], default=None)
            process = self._context.Process(target=grade, args=(task, processor))
            with undebugged_children(), safe_path(), ExitStack() as stack:
                resource_tracker.ensure_running()  # first, as it unblocks SIGINT
                # Block SIGINT until the child has its handler, in the fork server too.
                usual = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
                stack.callback(signal.pthread_sigmask, signal.SIG_SETMASK, usual)
                process.start()
            job = _Job(process, task, time.monotonic(), processor)
            self._running[process.sentinel] = job

    def _cached_outcome(self, task: Task) -> Outcome | None:
        """Return the outcome of a cached or unreadable submission, else None."""
        submission = task.submission
        try:
            data = notebooks.content(submission.path)
        except Unreadable as error:
            return Outcome(submission, _refusal(task, b"", str(error)))
        if not notebooks.is_unicode(data) and not _was_accepted(task):
            return Outcome(submission, _refusal(task, data, NOT_UNICODE, NotUnicode()))
        key = task.key(data)
        record = None if self.fresh else Store(task.store).get(submission, key)
        is_this_file = record and record.result.content == notebooks.digest(data)
        lacks_run = record and task.visible and not record.visible
        if record and is_this_file and (record.result.refused or not lacks_run):
            return Outcome(submission, record, was_kept=True)
        record = self._team_records.get(key) if submission.team else None
        if record is None:
            return None
        result = structs.replace(record.result, student=submission.student)
        record = structs.replace(record, result=result)
        Store(task.store).put(submission, record)
        return Outcome(submission, record)

    def _collect_finished(self) -> Iterator[Outcome]:
        if not self._running:
            return
        latest_s = min(job.began_s for job in self._running.values()) + TIMEOUT_S
        ready = self._wait(max(0.0, latest_s - time.monotonic()))
        for sentinel, job in list(self._running.items()):
            took_s = time.monotonic() - job.began_s
            if sentinel not in ready and took_s < TIMEOUT_S:
                continue
            del self._running[sentinel]
            job.process.kill()
            job.process.join()
            yield self._outcome(job.process, job.task, took_s)

    def _wait(self, wait_s: float) -> list[Any]:
        """Wait for a process to end; return those that have, or raise for Ctrl-C."""
        ready = connection.wait([self._interrupt, *self._running], wait_s)
        if self._interrupt in ready:
            raise KeyboardInterrupt
        return ready

    def _outcome(self, process: BaseProcess, task: Task, took_s: float) -> Outcome:
        submission = task.submission
        code = process.exitcode
        why = (
            f"grading it took more than {TIMEOUT_S:g} s; if the machine was "
            "overloaded, grade its download again, or else enter the final points"
        )
        if took_s < TIMEOUT_S:
            why = f"the grader exited with status {code}: see stderr and grade it again"
            if code == 0:
                why = "the lab or the file changed during grading: grade it again"
        try:
            data = notebooks.content(submission.path)
            key = task.key(data)
        except LabError as error:
            return Outcome(submission, _refusal(task, b"", str(error)))
        store = Store(task.store)
        record = store.get(submission, key) if code == 0 else None
        if record is not None and submission.team:
            self._team_records[key] = record
        if code == 0:
            record = record or store.get(submission, "")  # why the machine could not
        return Outcome(submission, record or _refusal(task, data, why), took_s)


def _was_accepted(task: Task) -> bool:
    """Return whether a file in a code page has a result from before their refusal."""
    record = Store(task.store).latest(task.submission)
    return record is not None and not with_facts(record).result.has(NotUnicode)


def _refusal(task: Task, data: bytes, why: str, *facts: Fact) -> Record:
    points = Course(task.course).lab(task.submission.slug).points
    return Record("", refused_result(task.submission, data, why, points, *facts))
