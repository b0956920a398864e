<script setup>
import { useMutation, useMutationQueue } from "@tidings/client/vue";

const { failed, discard } = useMutationQueue();
const { mutate } = useMutation("like");
</script>

<template>
  <button @click="() => void mutate({ id: 1, by: -99 })">Fail</button>
  <button v-for="{ id, name } in failed" :key="id" @click="discard(id)">Discard {{ name }}</button>
</template>
