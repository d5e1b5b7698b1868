# What the users of these groups may do. %u is the user's name.
# To allow more on all nodes at once, use "shoal rule add": its rules come before these.
default: deny
rules:
# A device publishes below its own name, and gets its own commands. A gateway does the same, at a higher rate.
- {groups: [devices, gateways], allow: [publish], topics: ["devices/%u/#"]}
- {groups: [devices, gateways], allow: [subscribe], topics: ["commands/%u/#"]}
# An application reads all devices, now and in the past, and sends commands.
- {groups: [applications], allow: [subscribe], topics: ["devices/#", "$history/devices/#"]}
- {groups: [applications], allow: [publish], topics: ["commands/#"]}
