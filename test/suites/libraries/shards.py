"""For each line of input, the cluster client of redis-py increments each key three times and prints the count."""
import logging
import sys

from redis.cluster import RedisCluster

SCRIPT = "return redis.call('INCR', KEYS[1])"

# The client logs each redirect with a traceback.
logging.disable()
port, *keys = sys.argv[1:]
client = RedisCluster(host="127.0.0.1", port=int(port), decode_responses=True)
count = 0
for _ in sys.stdin:
    pipeline = client.pipeline()
    for key in keys:
        pipeline.incr(key)
    for found in [
        pipeline.execute(),
        [client.incr(key) for key in keys],
        [client.eval(SCRIPT, 1, key) for key in keys],
    ]:
        count += 1
        if found != [count] * len(keys):
            raise AssertionError(f"expected {count} for each key, got {found!r}")
    print(count, flush=True)
