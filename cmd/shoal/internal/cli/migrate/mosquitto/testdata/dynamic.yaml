# Converted from dynamic.conf by shoal config from-mosquitto.
mqtt-addr: :1883
allow-anonymous: false
denied-will: drop
authentication:
  - cluster: {}
limits:
  client:
    max-packet-bytes: "2000000"

# Notes. What is different from Mosquitto:
# * dynamic.conf:2: plugin: its users, groups and roles become those of the cluster. Nobody can log
#   in until you have started the node and run: shoal user import
#   /var/lib/mosquitto/dynamic-security.json
# * dynamic.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * dynamic.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * dynamic.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
