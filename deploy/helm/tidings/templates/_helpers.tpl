{{/* Leaves room for the suffix "-peers" in a 63-character name. */}}
{{- define "tidings.name" -}}
{{- $name := ternary .Release.Name (printf "%s-tidings" .Release.Name) (contains "tidings" .Release.Name) -}}
{{- $name | trunc 57 | trimSuffix "-" -}}
{{- end }}

{{- define "tidings.selector" -}}
app.kubernetes.io/name: tidings
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "tidings.labels" -}}
{{ include "tidings.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "tidings.metadata" -}}
name: {{ include "tidings.name" . }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "tidings.labels" . | nindent 2 }}
{{- end }}

{{/* Empty for a cluster. After `helm upgrade --reuse-values`, the key can be missing. */}}
{{- define "tidings.standalone" -}}
{{- if (.Values.standalone).enabled }}true{{ end }}
{{- end }}

{{- define "tidings.config" -}}
{{- if .Values.config }}
{{- .Values.config }}
{{- else if include "tidings.standalone" . }}
{{- .Files.Get "files/standalone.toml" }}
{{- end }}
{{- end }}

{{/* The container's variables. `env` overrides the chart's, and `secretEnv` overrides both. */}}
{{- define "tidings.env" -}}
{{- $name := include "tidings.name" . }}
{{- $env := dict
  "TIDINGS_CONFIG" "/etc/tidings/config/tidings.toml"
  "TIDINGS_SERVE_DATA" "/data"
  "TIDINGS_SERVE_HTTP" "[::]:8080"
  "TIDINGS_SERVE_MARK" "[::]:6309"
  "TIDINGS_SERVE_METRICS" "[::]:9310"
}}
{{- if include "tidings.standalone" . }}
{{- /* The root of a volume can have a lost+found. */}}
{{- $_ := set $env "TIDINGS_SERVE_DATA" "/data/tidings" }}
{{- else }}
{{- $busName := printf "%s-%s" .Release.Namespace $name }}
{{- if and (not .Values.bus.name) (gt (len $busName) 64) }}
{{- fail "the namespace and release name are too long for the default bus.name; set bus.name" }}
{{- end }}
{{- $_ := set $env "TIDINGS_BUS_URL" .Values.bus.url }}
{{- $_ := set $env "TIDINGS_BUS_NAME" (.Values.bus.name | default $busName) }}
{{- /* With null, `config` or a variable names the bucket. */}}
{{- if ne (toString .Values.documents.store) "" }}
{{- $_ := set $env "TIDINGS_DOCUMENTS_STORE" .Values.documents.store }}
{{- $_ := set $env "TIDINGS_PEERS_LISTEN" "[::]:6310" }}
{{- $_ := set $env "TIDINGS_PEERS_SERVICE" (printf "%s-peers" $name) }}
{{- end }}
{{- end }}
{{- if .Values.bus.credsSecret }}
{{- $_ := set $env "TIDINGS_BUS_CREDS" "/etc/tidings/bus/nats.creds" }}
{{- end }}
{{- if .Values.tokensSecret }}
{{- $_ := set $env "TIDINGS_AUTH_TOKENS" "/etc/tidings/tokens/tokens.toml" }}
{{- $_ := set $env "TIDINGS_AUTH_PROTECTED" "/etc/tidings/tokens/protected.toml" }}
{{- end }}
{{- if .Values.tlsSecret }}
{{- $_ := set $env "TIDINGS_SERVE_CERTIFICATE" "/etc/tidings/tls/tls.crt" }}
{{- $_ := set $env "TIDINGS_SERVE_CERTIFICATE_KEY" "/etc/tidings/tls/tls.key" }}
{{- end }}
{{- if .Values.service.proxyPort }}
{{- $_ := set $env "TIDINGS_PROXY_LISTEN" "[::]:8081" }}
{{- end }}
{{- range $key, $value := mergeOverwrite $env .Values.env }}
{{- if not (hasKey $.Values.secretEnv $key) }}
- name: {{ $key | quote }}
  value: {{ $value | quote }}
{{- end }}
{{- end }}
{{- range $key, $reference := .Values.secretEnv }}
- name: {{ $key | quote }}
  valueFrom:
    secretKeyRef:
      {{- toYaml $reference | nindent 6 }}
{{- end }}
{{- end }}
