apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tidings.metadata" . | nindent 2 }}
data:
  tidings.toml: {{ include "tidings.config" . | quote }}
