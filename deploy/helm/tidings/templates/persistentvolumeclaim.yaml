{{- if include "tidings.standalone" . }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "tidings.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.standalone.storageClass }}
  storageClassName: {{ . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.standalone.storage | quote }}
{{- end }}
