# Converted from bridge.conf by shoal config from-mosquitto.

# BLOCKERS. Resolve these before clients move:
# * bridge.conf:6: connection: the bridge office is not converted. Let a Mosquitto connect both
#   brokers (docs/migration.md#bridges)
# * bridge.conf:18: connection: the bridge neighbour is not converted. Let a Mosquitto connect both
#   brokers (docs/migration.md#bridges)
# * bridge.conf:4: queue_qos0_messages: absent clients would miss messages of QoS 0, because Shoal
#   queues only QoS 1 and 2. Publish and subscribe with QoS 1

mqtt-addr: :1883
allow-anonymous: true
limits:
  client:
    max-packet-bytes: "2000000"

# Notes. What is different from Mosquitto:
# * bridge.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * bridge.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * bridge.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
