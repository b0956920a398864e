<script setup>
import * as tidings from "@tidings/client/vue";
import { reactive, ref, watchPostEffect } from "vue";

const props = defineProps(["onRender"]);
const n = ref(1);
const events = ref(0);
const query = tidings.useQuery("page", { n }, { limitParam: "n" });
const record = tidings.useRecord("task", n);
const channel = tidings.useChannel("team", { team: 1 }, { onEvent: () => events.value++ });
const { phase } = tidings.useConnection();
const like = tidings.useMutation(
  { name: "like" },
  { local: (tx, { id, by }) => tx.update("task", id, ({ likes }) => ({ likes: likes + by })) },
);
const valuesOf = (refs) => ({ ...reactive(refs) });
watchPostEffect(() =>
  props.onRender({
    query: valuesOf(query),
    record: record.value,
    channel: valuesOf(channel),
    like: valuesOf(like),
    events: events.value,
    setLimit: (limit) => (n.value = limit),
  }),
);
</script>

<template>{{ query.status.value }} {{ phase }}</template>
