# Converted from docker.conf by shoal config from-mosquitto.
data-dir: /mosquitto/data/shoal
mqtt-addr: :1883
ws-addr: :9001
allow-anonymous: true
denied-will: drop
log-level: debug
limits:
  client:
    max-packet-bytes: "2000000"

# Notes. What is different from Mosquitto:
# * docker.conf:3: persistence_location: Shoal cannot read Mosquitto's database; docs/migration.md
#   says how to move retained messages and sessions
# * docker.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * docker.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * docker.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
