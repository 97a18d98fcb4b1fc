"""`frameworks.py django|celery PORT`: uses the framework with the databases of its guides. Prints what it saw."""

import json
import os
import sys

framework, port = sys.argv[1:]
URL = f"rediss://:{os.environ['KVORUM_PASSWORD']}@127.0.0.1:{port}"


def django():
    from django.conf import settings

    settings.configure(SECRET_KEY="test", CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{URL}/1"}})
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import cache

    session = SessionStore()
    session["user"] = 1
    session.create()
    cache.set_many({"page:1": [1], "page:2": [2], "visits": 1})
    with cache.lock("report"):
        saw = [SessionStore(session.session_key)["user"], cache.get("page:1"), cache.incr("visits"), cache.add("visits", 0)]
    saw += [cache.ttl("visits") > 0, cache.delete_pattern("page:*")]
    cache.clear()
    return [*saw, cache.keys("*")]


def celery():
    from celery import Celery, chord
    from celery.contrib.testing.worker import start_worker

    app = Celery("frameworks", broker=f"{URL}/0?ssl_cert_reqs=required", backend=f"{URL}/1?ssl_cert_reqs=required")

    @app.task(name="total")
    def total(numbers):
        return sum(numbers)

    with start_worker(app, perform_ping_check=False):
        return chord([total.s([1, 2]), total.s([3, 4])])(total.s()).get(timeout=30)


print(json.dumps({"django": django, "celery": celery}[framework]()), file=sys.__stdout__)
