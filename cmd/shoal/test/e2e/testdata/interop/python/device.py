"""The settings that both programs of the reconnect test add to those of lines.py."""
import os
import time

USER, PASSWORD = os.environ["MQTT_USER"], os.environ["MQTT_PASSWORD"]
PERSISTENT = bool(os.environ["PERSISTENT"])
TOPIC = f"devices/{USER}/time"


def now():
    return str(time.time_ns() // 1_000_000)
