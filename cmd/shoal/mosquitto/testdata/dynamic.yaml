# Converted from dynamic.conf by shoal config from-mosquitto.

# BLOCKERS. Resolve these before clients move:
# * dynamic.conf:2: plugin: its listeners are closed, because the users and roles of dynamic
#   security are not converted. Give them password-file, or authentication with certificates, tokens
#   or an HTTP back end, and access rules (docs/security.md)

mqtt-addr: "off"
allow-anonymous: false
limits:
  client:
    max-packet-bytes: "2000000"

# CLOSED. Resolve the blockers above, and only then remove "# " from the lines of a listener:
# listeners:
#   - name: mqtt-1883
#     addr: :1883

# Notes. What is different from Mosquitto:
# * dynamic.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets
#   of any size: raise it if clients send larger ones
# * dynamic.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client,
#   Shoal many more: max-queued-messages limits them
# * dynamic.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
