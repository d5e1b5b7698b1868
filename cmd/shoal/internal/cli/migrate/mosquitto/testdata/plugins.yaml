# Converted from plugins.conf by shoal config from-mosquitto.
mqtt-addr: :1883
allow-anonymous: false
password-file: /etc/mosquitto/passwd
acl-file: /etc/mosquitto/acl
denied-will: drop
limits:
  client:
    max-packet-bytes: "2000000"

# Notes. What is different from Mosquitto:
# * plugins.conf: a persistent session that subscribes to more than it may read costs CPU time for
#   each denied message. If there are thousands, narrow their filters (docs/acl.md)
# * plugins.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * plugins.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * plugins.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
