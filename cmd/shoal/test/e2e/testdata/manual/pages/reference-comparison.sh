# shellcheck shell=bash

#: start
start_mosquitto 'allow_anonymous true'

#: after wc -l
printed '^1000$'
