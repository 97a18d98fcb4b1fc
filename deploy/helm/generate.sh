#!/bin/sh
# generate.sh [DIRECTORY]: writes the plain manifests of deploy/kubernetes from the chart. Needs Helm.
set -eu
here=$(dirname "$0")
directory=${1:-$here/../kubernetes}

# generate FILE TEMPLATE VALUES DESCRIPTION
generate() {
  text=$(helm template kvorum "$here/kvorum" --show-only "templates/$2" --set "$3")
  {
    echo "$4" | sed 's/^/# /'
    echo '# Generated from deploy/helm/kvorum by deploy/helm/generate.sh. See docs/operations/kubernetes.md.'
    echo "$text" | sed -e '/^# Source: /d' -e '/^$/d' -e '1s/^---$//'
  } >"$directory/$1"
}

generate kvorum.yaml main.yaml shards=1 'Three nodes of kvorum, in any namespace. Needs the Secret "kvorum", an image and three machines.'
generate shard.yaml shards.yaml shards=2 'The shard s2, with three nodes, for the cluster of kvorum.yaml.
For each further shard, replace the name in `kvorum-s2` and `shard=s2`.'
generate maintenance.yaml maintenance.yaml maintenance=kvorum-0 'A pod for kvorum check, recover and restore on the volume of a stopped node.'
