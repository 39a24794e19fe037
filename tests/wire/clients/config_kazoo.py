"""kazoo, unmodified, writes a folder and then follows it with its TreeCache: a line for each event. usage: HOST:PORT PATH"""

import sys

from kazoo.client import KazooClient
from kazoo.recipe.cache import TreeCache, TreeEvent


def on_event(event):
    if event.event_type == TreeEvent.INITIALIZED:
        print("ready", flush=True)
    elif event.event_data:
        gone = event.event_type == TreeEvent.NODE_REMOVED
        print(event.event_data.path + (" gone" if gone else "=" + event.event_data.data.decode()), flush=True)


client = KazooClient(sys.argv[1])
client.start()
client.create(f"{sys.argv[2]}/a", b"0", makepath=True)
both = client.transaction()
both.set_data(f"{sys.argv[2]}/a", b"1")
both.create(f"{sys.argv[2]}/b", b"1")
both.commit()
cache = TreeCache(client, sys.argv[2])
cache.listen(on_event)
cache.start()
sys.stdin.read()
