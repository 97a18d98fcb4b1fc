{{- $name := include "kvorum.name" . -}}
# For clients: any node that is ready.
{{ include "kvorum.clientService" (dict "root" . "name" $name "label" (print "app.kubernetes.io/name: " $name)) }}
---
{{ include "kvorum.shard" (dict "root" . "shard" "main") }}
