"""What the Python programs share: their settings, and the lines that they read and print."""
import os
import sys
from urllib.parse import urlparse

from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

BROKER = urlparse(os.environ["BROKER"])
TRANSPORT = "websockets" if BROKER.scheme == "ws" else "tcp"
CLIENT = os.getenv("CLIENT")
VERSION = int(os.getenv("VERSION", 0))
FILTERS = os.getenv("FILTERS", "").split()


def say(*words):
    os.write(sys.stdout.fileno(), ("\t".join(map(str, words)) + "\n").encode())


def say_message(handler, m):
    p = m.properties
    say("message", handler, m.topic, m.qos, int(m.retain), m.payload.decode(), getattr(p, "ResponseTopic", ""),
        getattr(p, "CorrelationData", b"").decode(), getattr(p, "ContentType", ""), dict(getattr(p, "UserProperty", [])).get("unit", ""))


def persistent_session():
    """Returns the arguments with which MQTT 5 keeps a session."""
    properties = Properties(PacketTypes.CONNECT)
    properties.SessionExpiryInterval = 3600
    return {"clean_start": False, "properties": properties}


def read_message():
    """Returns the arguments of publish for the next line of input."""
    topic, qos, payload, correlation, unit = sys.stdin.buffer.readline().decode().rstrip("\n").split("\t")
    properties = None
    if correlation:
        properties = Properties(PacketTypes.PUBLISH)
        properties.CorrelationData = correlation.encode()
        properties.UserProperty = ("unit", unit)
    return {"topic": topic, "payload": payload, "qos": int(qos), "properties": properties}
