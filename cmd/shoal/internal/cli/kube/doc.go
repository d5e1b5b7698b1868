// Package kube has the commands that the jobs of the Helm chart run. One creates the chart's secrets. The other
// checks an upgrade before it changes the StatefulSet, and removes nodes from the cluster before their pods go.
package kube
