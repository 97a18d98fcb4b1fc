{{- if (.Values.podMonitor).enabled -}}
{{- $name := include "kvorum.name" . -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (dict "app.kubernetes.io/name" $name) (.Values.podMonitor.labels | default dict) | include "kvorum.texts" | trim | nindent 4 }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/part-of: {{ $name }} }
  podMetricsEndpoints:
    {{- /* The alerts rely on the job's name, and on a distinct cluster label for each shard. */}}
    {{- $job := dict "targetLabel" "job" "replacement" "kvorum" }}
    {{- $sources := list "__meta_kubernetes_namespace" "__meta_kubernetes_pod_label_app_kubernetes_io_name" }}
    {{- $cluster := dict "targetLabel" "cluster" "sourceLabels" $sources "separator" "/" }}
    {{- $scheme := ternary "http" "https" (empty .Values.tls.secret) }}
    {{- $endpoint := dict "port" "http" "scheme" $scheme "interval" "15s" }}
    {{- $endpoint = mergeOverwrite $endpoint (.Values.podMonitor.endpoint | default dict) }}
    {{- concat (list $job $cluster) ($endpoint.relabelings | default list) | set $endpoint "relabelings" | list | toYaml | nindent 4 }}
{{- end }}
