{{- if .Values.secrets.password -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "kvorum.secretName" . | quote }}
  labels: { app.kubernetes.io/name: {{ include "kvorum.name" . }} }
  # The pods still need it after an upgrade that omits these values.
  annotations: { helm.sh/resource-policy: keep }
data:
  cluster-secret: {{ .Values.secrets.clusterSecret | b64enc | quote }}
  password: {{ .Values.secrets.password | b64enc | quote }}
{{- end }}
