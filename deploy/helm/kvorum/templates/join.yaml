{{- /*
Adds the further shards to the cluster. It is not a hook, because tools that wait for ready pods before they run hooks
would wait forever. Its labels must match no Service.
*/ -}}
{{- define "kvorum.joinPod" -}}
{{- $name := include "kvorum.name" . -}}
{{ include "kvorum.pod" . }}
restartPolicy: OnFailure
terminationGracePeriodSeconds: 1
containers:
  - {{ include "kvorum.container" . | indent 4 | trim }}
      readOnlyRootFilesystem: true
    command:
      - sh
      - -c
      - |
        server={{ $name }}-0.{{ $name }}-nodes:6380
        url=http://{{ $name }}-0.{{ $name }}-nodes:7380
        add() {
          # If shards would break a request that the nodes have seen, shard add fails until the operator sets this.
          kvorum shard check --url "$url" && kvorum repl "$server" CONFIG SET cross-slot-requests no
          kvorum shard add "$1" "$2" --url "$url"
        }
        read_shards() { until shards=`kvorum shard status --url "$url"`; do sleep 2; done; }
        read_shards
        {{- range include "kvorum.furtherShards" . | splitList " " }}
        echo "$shards" | grep -q '^{{ . }} ' || until add {{ . }} http://{{ $name }}-{{ . }}-0.{{ $name }}-{{ . }}-nodes:7380; do sleep 5; done
        {{- end }}
        # Rebalances only if one of the chart's shards has no slots.
        read_shards
        if echo "$shards" | grep -Eq '^({{ include "kvorum.furtherShards" . | replace " " "|" }}) +ok +[^ ]+ +0 '; then
          until kvorum shard rebalance --url "$url"; do sleep 5; done
        fi
    env: {{- include "kvorum.credentialEnv" . | nindent 6 }}
    resources:
      requests: { cpu: 50m, memory: 256Mi }
      limits: { {{ include "kvorum.cpuLimit" . }}memory: 256Mi }
    volumeMounts: {{- include "kvorum.credentialMounts" . | nindent 6 }}
volumes: {{- include "kvorum.credentialVolumes" . | nindent 2 }}
{{- end }}
{{- if and (gt (int .Values.shards) 1) (not .Values.maintenance) -}}
{{- $join := print (include "kvorum.name" .) "-join" -}}
{{- $pod := include "kvorum.joinPod" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job can't be changed, so a change creates a new one.
  name: {{ $join }}-{{ print $pod (include "kvorum.podLabels" .) | sha256sum | trunc 8 }}
  labels: { app.kubernetes.io/name: {{ $join }} }
spec:
  template:
    metadata:
      labels: { app.kubernetes.io/name: {{ $join }}{{ include "kvorum.podLabels" . }} }
    spec: {{- $pod | nindent 6 }}
{{- end }}
