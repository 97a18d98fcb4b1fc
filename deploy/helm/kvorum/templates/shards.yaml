{{- if gt (int .Values.shards) 1 -}}
{{- $name := include "kvorum.name" . -}}
# For clients: any ready node of any shard.
{{ include "kvorum.clientService" (dict "root" . "name" (print $name "-shards") "label" (print "app.kubernetes.io/part-of: " $name)) }}
{{- range include "kvorum.furtherShards" . | splitList " " }}
---
{{ include "kvorum.shard" (dict "root" $ "shard" .) }}
{{- end }}
{{- end }}
