"""`python arq_app.py PORT produce|work`: an application with arq."""
import asyncio
import os
import sys

from arq import Worker, create_pool
from arq.connections import RedisSettings
from redis import RedisError, WatchError

SETTINGS = RedisSettings(host="127.0.0.1", port=int(sys.argv[1]), password=os.environ["KVORUM_PASSWORD"], ssl=True)


async def print_task(_context, task):
    print(task, flush=True)


def report_watch_errors():
    """arq hides whether the server has failed an EXEC, or the connection was lost."""
    WatchError.__init__ = lambda _error, message: print(message, file=sys.stderr, flush=True)


async def produce():
    report_watch_errors()
    pool = await create_pool(SETTINGS)
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            job = await pool.enqueue_job("print_task", int(line))
            print("ok" if job else "dropped as a duplicate", flush=True)
        except (RedisError, OSError) as error:
            print(repr(error), flush=True)


async def work():
    # An interrupted job runs again 10 s after `job_timeout`, which is short only for the test.
    await Worker([print_task], redis_settings=SETTINGS, job_timeout=5).async_run()


asyncio.run({"produce": produce, "work": work}[sys.argv[2]]())
