# Converted from old.conf by shoal config from-mosquitto.

# BLOCKERS. Resolve these before clients move:
# * old.conf:10: clientid_prefixes: all listeners are closed, because Shoal would accept every
#   Client Identifier. Write two rules into acl-rules (docs/reference/acl.md): allow connect for
#   clients PREFIX*, and deny connect
# * old.conf:3: bind_address: nobody can connect here, as with Mosquitto 2: there is neither a
#   password file nor allow_anonymous true. Set password-file, or allow-anonymous: true to let
#   everybody in

mqtt-addr: "off"
allow-anonymous: false
denied-will: drop
sys-interval: 10s
limits:
  client:
    max-packet-bytes: "2000000"

# CLOSED. Resolve the blockers above, and only then remove "# " from the lines of a listener:
# listeners:
#   - name: mqtt-1883
#     addr: 0.0.0.0:1883
#     ip-version: 4

# Notes. What is different from Mosquitto:
# * old.conf:7: user: not needed: the service manager knows the process and its user
#   (deploy/shoal.service)
# * old.conf:8: autosave_on_changes: not needed: what Shoal has acknowledged is on disk
# * old.conf:9: persistence: Shoal always keeps sessions and retained messages on disk, in data-dir
# * old.conf: max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets of
#   any size: raise it if clients send larger ones
# * old.conf: without max_queued_messages Mosquitto keeps 1,000 messages for an absent client, Shoal
#   many more: max-queued-messages limits them
# * old.conf: without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal
#   more: max-in-flight limits them
