# The configuration of the service shoal. "man shoal-serve" has all keys.
#
# As it is, one node serves the clients of this machine, and asks for no password.
# The user shoal must be able to read each file that is named here.
#
# The data is in /var/lib/shoal. The unit sets that, so data-dir has no effect here.

mqtt-addr: 127.0.0.1:1883

# The console, health checks and metrics.
http-addr: 127.0.0.1:18083

# Clients of other machines, with TLS and passwords:
#   shoal user -f /etc/shoal/passwords add ann
#   chown shoal: /etc/shoal/passwords /etc/shoal/tls.key
#
# mqtts-addr: 0.0.0.0:8883
# tls-cert: /etc/shoal/tls.crt
# tls-key: /etc/shoal/tls.key
# password-file: /etc/shoal/passwords

# A node of a cluster needs these before its first start: without them it makes a
# cluster of its own. "shoal init HOST..." writes all of it, in place of this file.
#
# node-id: a
# join: [10.0.0.1, 10.0.0.2, 10.0.0.3]
# bootstrap-expect: 3
# gossip-addr: 10.0.0.1:7946
# rpc-addr: 10.0.0.1:7947
# cluster-ca: /etc/shoal/ca.crt
# cluster-cert: /etc/shoal/node.crt
# cluster-key: /etc/shoal/node.key
# gossip-key-file: /etc/shoal/gossip.key
