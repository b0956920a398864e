<script setup>
import { useMutation, usePages, useQuery } from "@tidings/client/vue";
import { ref, watchPostEffect } from "vue";

const props = defineProps(["preloaded", "handle", "firstPage", "onRender"]);
const owner = ref("one");
const preloaded = useQuery(() => props.preloaded);
const handle = useQuery(ref(props.handle));
const { rows, hasMore, loadMore } = usePages(() => props.firstPage, { by: ["id"], size: 2 });
const some = useQuery("some", () => ({ owners: [owner.value] }), { keepPrevious: true });
const { mutate, error } = useMutation(() => globalThis.action(), {
  local: (tx) => tx.update("task", 1, { likes: 9 }),
});
const show = (list, column) => list.map((row) => row[column]).join();
watchPostEffect(() => props.onRender(show(preloaded.rows.value, "likes"), show(some.rows.value, "id")));
</script>

<template>
  <p>preloaded {{ show(preloaded.rows.value, "likes") }};</p>
  <p>handle {{ show(handle.rows.value, "likes") }};</p>
  <p>pages {{ show(rows, "id") }};</p>
  <p>some {{ show(some.rows.value, "id") }};</p>
  <p>error {{ error?.message }};</p>
  <button v-if="hasMore" @click="loadMore">More</button>
  <button @click="owner = 'two'">Filter</button>
  <button @click="() => void mutate({})">Act</button>
</template>
