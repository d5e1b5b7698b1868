# The cluster that "shoal init" makes on machines: each device logs in as a user of its own.
#
#     helm install shoal helm/shoal -f helm/shoal/fleet.yaml -f values.yaml --wait
#     kubectl exec shoal-0 -- /shoal user add sensor-1 --group devices
#
# The chart's defaults do the rest: three nodes, with TLS for clients and between nodes.
auth:
  user: ""  # no shared user
  # %u is the user's name. To allow more, use "shoal rule add": its rules come before these.
  rules:
    default: deny
    rules:
      # A device publishes below its own name, and gets its own commands. A gateway does the same, at a higher rate.
      - {groups: [devices, gateways], allow: [publish], topics: ["devices/%u/#"]}
      - {groups: [devices, gateways], allow: [subscribe], topics: ["commands/%u/#"]}
      # An application reads all devices, now and in the past, and sends commands.
      - {groups: [applications], allow: [subscribe], topics: ["devices/#", "$history/devices/#"]}
      - {groups: [applications], allow: [publish], topics: ["commands/#"]}

configFile:
  authentication:
    - cluster: {}
  session-owner: name  # nobody can take over the session of another user
  limits:
    # Set this for a new cluster. A session that stays offline for this long then ends, and loses its queue.
    # Otherwise the queues of retired devices fill the disks, and stop their publishers one day.
    # client: {max-session-expiry: 90d}
    # A device that sends more in a second has to wait. An entry under limits.users replaces this for one device.
    groups:
      devices: {publish-rate: 1000, publish-bytes-rate: 64KiB}
      gateways: {publish-rate: 50000, publish-bytes-rate: 16MiB}

# The devices' messages are kept for charts, queries and replay.
histories:
  - {name: devices, topics: ["devices/#"], max-age: 7d, max-bytes: unlimited}
