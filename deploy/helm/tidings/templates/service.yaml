{{- if and .Values.service.markPort (not .Values.tlsSecret) }}
{{- fail "service.markPort needs tlsSecret, because clients must see the same certificate on every pod" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "tidings.metadata" . | nindent 2 }}
  annotations:
    {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "tidings.selector" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.service.httpPort }}, targetPort: http, protocol: TCP}
    {{- with .Values.service.proxyPort }}
    - {name: proxy, port: {{ . }}, targetPort: proxy, protocol: TCP}
    {{- end }}
    {{- with .Values.service.markPort }}
    - {name: mark, port: {{ . }}, targetPort: mark, protocol: UDP}
    {{- end }}
{{- if not (include "tidings.standalone" .) }}
---
# Resolves to every pod, including those that are starting or draining.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidings.name" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tidings.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "tidings.selector" . | nindent 4 }}
  ports:
    - {name: peers, port: 6310, targetPort: peers, protocol: TCP}
{{- end }}
