{{- if (.Values.networkPolicy).enabled -}}
{{- $name := include "kvorum.name" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: { app.kubernetes.io/name: {{ $name }} }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/part-of: {{ $name }} }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/part-of: {{ $name }} }
        - podSelector:
            matchLabels: { app.kubernetes.io/name: {{ $name }}-join }
    {{- /* A rule without sources would admit everyone. */}}
    {{- with .Values.networkPolicy.redisFrom }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{ port: 6380 }, { port: 26379 }]
    {{- end }}
    {{- with .Values.networkPolicy.httpFrom }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{ port: 7380 }]
    {{- end }}
{{- end }}
