"""Makes a Celery worker leave a master that hangs: `celery worker --include follow_master`.

A worker polls for the reply to BRPOP without a timeout, and asks Sentinel only when it connects.
socket_timeout, health_check_interval and broker_heartbeat do not apply to that poll. TCP keep-alive does not
help either, because the kernel of a frozen process still responds. So a worker notices a frozen master only
after about 100 s. This module asks Sentinel twice a second, and reconnects when the master has changed.

The options in docs/guides/clients.md have these reasons:

- The timeouts are short because a node's Sentinel port freezes with the node, and a worker waits for several
  of its connections in turn.
- `"retry": None` makes redis-py try the next Sentinel after one timeout. By default, version 7 first retries
  three times, and version 8 ten times.
- The `--without-*` options are optional. They turn off features whose connections add several seconds to a
  reconnection. In return, a worker does not learn of tasks that were revoked while it was disconnected, and
  monitors such as Flower get no heartbeats.
"""

import contextlib
import socket
from urllib.parse import urlsplit

from celery import bootsteps, current_app
from redis.sentinel import MasterNotFoundError

INTERVAL_SECONDS = 0.5


def ask_first(conf, sentinel):
    """Moves a Sentinel to the front of the broker's URLs. Every new connection tries them in order."""
    address = sentinel.connection_pool.connection_kwargs

    def is_other(url):
        parts = urlsplit(url)
        return (parts.hostname, parts.port or 26379) != (address["host"], address["port"])

    for setting in "broker_read_url", "broker_write_url":
        urls = getattr(conf, setting)
        conf[setting] = ";".join(sorted(urls.split(";") if isinstance(urls, str) else urls, key=is_other))


def check(conf, client):
    """Breaks the connection that waits for jobs, if Sentinel names another master."""
    pool = client.connection_pool
    with contextlib.suppress(MasterNotFoundError, OSError):
        master = pool.sentinel_manager.discover_master(pool.service_name)
        connection = client.connection
        if connection and connection._sock and master != (connection.host, connection.port):
            # redis-py keeps the Sentinel that has replied at the front.
            ask_first(conf, pool.sentinel_manager.sentinels[0])
            # Unlike closing the socket or raising an error, this wakes the worker's loop in every kind of pool.
            connection._sock.shutdown(socket.SHUT_RDWR)


class FollowMaster(bootsteps.StartStopStep):
    requires = ["celery.worker.consumer.tasks:Tasks"]

    def start(self, consumer):
        # The worker clears its timers when it reconnects, and then calls this again.
        if consumer.connection.transport_cls == "sentinel":
            client = consumer.task_consumer.channel.client
            consumer.timer.call_repeatedly(INTERVAL_SECONDS, check, (consumer.app.conf, client))


current_app.steps["consumer"].add(FollowMaster)
