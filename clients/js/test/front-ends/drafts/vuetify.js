import { createApp } from "vue/dist/vue.esm-bundler.js";
import { createVuetify } from "vuetify";
import {
  VBtn,
  VCard,
  VCheckbox,
  VCombobox,
  VDataTable,
  VDialog,
  VForm,
  VSelect,
  VTab,
  VTabs,
  VTextarea,
  VTextField,
} from "vuetify/components";
import { save } from "../../scenarios/pages/api.js";
import { connect, root, widget } from "./connect.js";

const form = (field) => `<v-form @submit.prevent="save({ tags, isDone })">
  <v-btn type="submit">Save</v-btn>${field}</v-form>`;

const WIDGETS = {
  checkbox: form('<v-checkbox v-model="isDone" label="Done" />'),
  tags: form('<v-combobox v-model="tags" label="Tags" multiple chips />'),
  // With `eager`, the field stays in the document after the dialog has closed.
  dialog: `<v-btn @click="isOpen = true">Open</v-btn>
    <v-dialog v-model="isOpen" eager><v-card>
      <v-textarea label="Comment" /><v-btn @click="isOpen = false">Close</v-btn>
    </v-card></v-dialog>`,
  table: `<v-text-field v-model="search" type="search" label="Search" />
    <v-data-table :items :search item-value="name" items-per-page="2" show-select />`,
  filter: `<v-select label="Owner" :items="['Ann', 'Bob']" />`,
  tabs: "<v-tabs><v-tab>Details</v-tab><v-tab>History</v-tab></v-tabs>",
};

const items = ["Cyd", "Ann", "Bob"].map((name) => ({ name }));
const app = createApp({
  template: WIDGETS[widget],
  components: {
    VBtn,
    VCard,
    VCheckbox,
    VCombobox,
    VDataTable,
    VDialog,
    VForm,
    VSelect,
    VTab,
    VTabs,
    VTextarea,
    VTextField,
  },
  data: () => ({ items, tags: [], search: "", isDone: false, isOpen: false }),
  methods: { save },
});
app.use(createVuetify()).mount(root);
connect();
