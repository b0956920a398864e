<script setup>
const id = Number(useRoute().params.id);
const { data: team } = await useFetch(`/api/teams/${id}`);
const { data: notes } = await useFetch(`/api/notes/${id}`);
const addNote = () => $fetch(`/api/notes/${id}`, { method: "POST" });
</script>

<template>
  <div v-if="team && notes">
    <main>
      <h1>{{ team.name }}</h1>
      <output>{{ notes.map((note) => note.title).join() }}</output>
    </main>
    <input data-tidings-draft="off" />
    <NuxtLink :to="`/teams/${id + 1}`">Next</NuxtLink>
    <button @click="addNote">Add</button>
  </div>
  <p v-else>Error</p>
</template>
