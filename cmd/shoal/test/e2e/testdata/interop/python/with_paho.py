"""Paho's network thread reconnects, and repeats what was not acknowledged."""
import queue
import threading

import paho.mqtt.client as mqtt

from lines import BROKER, CLIENT, FILTERS, TRANSPORT, VERSION, persistent_session, read_message, say, say_message

# on_publish may come before publish has returned, so one thread joins the two.
events = queue.Queue()


def report_acknowledgements():
    messages, reasons = {}, {}
    while True:
        mid, message, reason = events.get()
        if message:
            messages[mid] = message
        else:
            reasons[mid] = reason
        if mid in messages and mid in reasons:
            message = messages.pop(mid)
            say("failed" if reasons.pop(mid).is_failure else "acked", message["topic"], message["payload"])


def on_connect(client, userdata, flags, reason, properties):
    say("connected", reason, flags.session_present)
    if not reason.is_failure:
        client.subscribe([(f, 2) for f in FILTERS])
        client.publish("status", "online", qos=1, retain=True)


client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, CLIENT, protocol=VERSION, transport=TRANSPORT,
                     clean_session=None if VERSION == 5 else False)
client.on_connect = on_connect
client.on_disconnect = lambda client, userdata, flags, reason, properties: say("disconnected", reason)
client.on_publish = lambda client, userdata, mid, reason, properties: events.put((mid, None, reason))
for f in FILTERS:
    client.message_callback_add(f.removeprefix("$share/workers/"), lambda client, userdata, m, f=f: say_message(f, m))
client.will_set("status", "offline", qos=1, retain=True)
client.connect_async(BROKER.hostname, BROKER.port, **(persistent_session() if VERSION == 5 else {}))
client.loop_start()
threading.Thread(target=report_acknowledgements, daemon=True).start()
while True:
    message = read_message()
    events.put((client.publish(**message).mid, message, None))
