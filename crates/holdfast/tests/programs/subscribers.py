"""Subscribers by redis-py: to channels, and to a pattern.

When the server of a subscription dies, the library subscribes again as soon as that server is back.
In a cluster it takes the server that has the slot of the first name: here the one that is killed.
"""

from messages import Publisher, Receiver, Traffic
from redis import Redis
from redis.cluster import RedisCluster
from starter import IN_CLUSTER, PORT, finish

# In a slot of the first primary.
TAG = "{b}"


def main():
    ports, client = [PORT], Redis(port=PORT)
    if IN_CLUSTER:
        client = RedisCluster(host="127.0.0.1", port=PORT)
        # Those that live on.
        ports = [node.port for node in client.get_primaries() if node.port != PORT]
    channels = ["%snews:%d" % (TAG, index) for index in range(len(ports))]
    publishers = [Publisher(port, channel) for port, channel in zip(ports, channels)]
    by_name, by_pattern = Receiver(client.pubsub(), channels), Receiver(client.pubsub(), channels)
    by_name.pubsub.subscribe(**{channel: by_name.take for channel in channels})
    by_pattern.pubsub.psubscribe(**{TAG + "news:*": by_pattern.take})
    for receiver in (by_name, by_pattern):
        receiver.listen()
    finish(**Traffic(publishers, [by_name, by_pattern]).through_a_death())


main()
