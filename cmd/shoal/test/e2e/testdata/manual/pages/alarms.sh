# shellcheck shell=bash

#: after # says OK
printed ^OK:

#: refused # says PROBLEM
test "${code:?}" = 3
printed '^PROBLEM: 1 of . outside limits .devices/sensor-9/temp = 95'

#: refused # says worst 95
printed '^PROBLEM: 1 of . outside limits .devices/sensor-9/temp = 22, worst 95'

#: refused --only-problems
printed '^PROBLEM: 1 of . outside limits .devices/sensor-9/temp = 22, worst 95'
