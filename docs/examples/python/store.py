"""Appends each reading to readings.txt. Install the library with: pip install paho-mqtt

    python3 store.py 127.0.0.1 1883

The variables MQTT_USER, MQTT_PASSWORD and MQTT_CA give it a login, and the file with the CA for TLS.
"""

import os
import sys

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties


def on_connect(client, userdata, flags, reason_code, properties):
    print("connected:", reason_code, flush=True)
    client.subscribe("devices/#", qos=1)


def on_message(client, userdata, message):
    # The library acknowledges the message when this function returns. If it fails, the program ends without an
    # acknowledgement, and the broker sends the message again to the next run.
    with open("readings.txt", "a") as file:
        print(message.topic, message.payload.decode(), file=file)


host, port = sys.argv[1], int(sys.argv[2])
session = Properties(PacketTypes.CONNECT)
session.SessionExpiryInterval = 7 * 24 * 3600  # seconds for which messages wait while this program is away

client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, client_id="store-python", protocol=mqtt.MQTTv5)
if user := os.environ.get("MQTT_USER"):
    client.username_pw_set(user, os.environ["MQTT_PASSWORD"])
if ca := os.environ.get("MQTT_CA"):
    client.tls_set(ca)
client.on_connect = on_connect
client.on_message = on_message
client.connect(host, port, clean_start=False, properties=session)
client.loop_forever()  # also connects again when the connection is lost
