/** Widgets of React Hook Form and Radix. */

import * as Accordion from "@radix-ui/react-accordion";
import * as Checkbox from "@radix-ui/react-checkbox";
import * as Dialog from "@radix-ui/react-dialog";
import * as Menu from "@radix-ui/react-dropdown-menu";
import * as Select from "@radix-ui/react-select";
import * as Tabs from "@radix-ui/react-tabs";
import { useState } from "react";
import { createRoot } from "react-dom/client";
import { useForm } from "react-hook-form";
import { post, save, submit } from "../../scenarios/pages/api.js";
import { connect, root, widget } from "./connect.js";

function HookForm({ record: { title, notes } }) {
  const { register, handleSubmit, reset, formState } = useForm({ values: { title, notes } });
  return (
    <form onSubmit={handleSubmit(save)}>
      <input aria-label="Title" {...register("title")} />
      <textarea aria-label="Notes" {...register("notes", { minLength: 3 })} />
      <output>{formState.errors.notes?.type}</output>
      <button type="submit">Save</button>
      <button type="button" onClick={() => reset()}>
        Cancel
      </button>
    </form>
  );
}

/** Neither its request nor its button looks like a save, so only its flag tells. */
function FlaggedForm() {
  const { getValues, setValue, reset, formState } = useForm({ defaultValues: { done: false } });
  const saveChanges = async () => {
    await post("/unrelated", { state: 2 });
    reset(getValues());
  };
  return (
    <div data-tidings-dirty={formState.isDirty}>
      <input aria-label="Tag" />
      <input
        type="checkbox"
        aria-label="Done"
        onChange={({ target }) => setValue("done", target.checked, { shouldDirty: true })}
      />
      <button type="button">Options</button>
      <button type="button" onClick={saveChanges}>
        Save
      </button>
    </div>
  );
}

/** React Hook Form keeps the values while a spinner replaces the fields. */
function SpinningForm({ record: { notes } }) {
  const { register, handleSubmit } = useForm({ values: { notes } });
  const [isSaving, setSaving] = useState(false);
  const saveWithSpinner = (values) => {
    setSaving(true);
    save(values).finally(() => setSaving(false));
  };
  if (isSaving) return <progress />;
  return (
    <form onSubmit={handleSubmit(saveWithSpinner)}>
      <textarea aria-label="Notes" {...register("notes")} />
      <button type="submit">Save</button>
    </form>
  );
}

function Editor({ record }) {
  const [edits, setEdits] = useState({});
  const values = { ...record, ...edits };
  const edit = ({ target }) => setEdits({ ...edits, [target.name]: target.value });
  const saveEdits = async (event) => {
    event.preventDefault();
    const response = await save(edits);
    if (response.ok) setEdits((latest) => (latest === edits ? {} : latest));
  };
  const isDirty = Object.keys(edits).length > 0;
  return (
    <form data-tidings-bound data-tidings-dirty={isDirty} onSubmit={saveEdits}>
      <textarea aria-label="Notes" name="notes" value={values.notes} onChange={edit} />
      <button type="submit">Save</button>
      <button type="button" onClick={() => setEdits({})}>
        Cancel
      </button>
    </form>
  );
}

function Form({ children }) {
  return (
    <form onSubmit={submit}>
      {children}
      <button type="submit">Save</button>
    </form>
  );
}

const select = (
  <Select.Root name="owner" defaultValue="Ann">
    <Select.Trigger aria-label="Owner">
      <Select.Value />
    </Select.Trigger>
    <Select.Portal>
      <Select.Content position="popper">
        {["Ann", "Bob"].map((name) => (
          <Select.Item key={name} value={name}>
            <Select.ItemText>{name}</Select.ItemText>
          </Select.Item>
        ))}
      </Select.Content>
    </Select.Portal>
  </Select.Root>
);

/** Like axios, it sends its request after the handler has returned. */
const saveDone = () => queueMicrotask(() => post("/unrelated", { done: true }));

const WIDGETS = {
  hookForm: HookForm,
  spinning: SpinningForm,
  editor: Editor,
  flagged: FlaggedForm,
  filter: () => select,
  select: () => <Form>{select}</Form>,
  checkbox: () => (
    <Form>
      <Checkbox.Root name="done">Done</Checkbox.Root>
    </Form>
  ),
  // React puts the old state back during the click, and the browser then sends no `input`.
  controlledBox: () => (
    <Form>
      <input type="checkbox" name="done" aria-label="Done" checked={false} onChange={() => {}} />
    </Form>
  ),
  savingBox: () => (
    <Form>
      <input type="checkbox" name="done" aria-label="Done" checked={false} onChange={saveDone} />
    </Form>
  ),
  dialog: () => (
    <Dialog.Root>
      <Dialog.Trigger>Open</Dialog.Trigger>
      <Dialog.Portal>
        <Dialog.Content>
          <Dialog.Title>Comments</Dialog.Title>
          <textarea aria-label="Comment" />
          <Dialog.Close>Close</Dialog.Close>
        </Dialog.Content>
      </Dialog.Portal>
    </Dialog.Root>
  ),
  // The field of an inactive tab is unmounted, and React Hook Form keeps its value.
  tabs: function TabbedForm() {
    const { register, handleSubmit } = useForm();
    return (
      <form onSubmit={handleSubmit(save)}>
        <Tabs.Root defaultValue="details">
          <Tabs.List>
            <Tabs.Trigger value="details">Details</Tabs.Trigger>
            <Tabs.Trigger value="history">History</Tabs.Trigger>
          </Tabs.List>
          <Tabs.Content value="details">
            <textarea aria-label="Notes" {...register("notes")} />
          </Tabs.Content>
          <Tabs.Content value="history">Created yesterday</Tabs.Content>
        </Tabs.Root>
        <button type="submit">Save</button>
      </form>
    );
  },
  menu: () => (
    <Menu.Root>
      <Menu.Trigger>View</Menu.Trigger>
      <Menu.Portal>
        <Menu.Content>
          <Menu.Item>Compact</Menu.Item>
        </Menu.Content>
      </Menu.Portal>
    </Menu.Root>
  ),
  accordion: () => (
    <Accordion.Root type="single">
      <Accordion.Item value="more">
        <Accordion.Trigger>More</Accordion.Trigger>
        <Accordion.Content>Created yesterday</Accordion.Content>
      </Accordion.Item>
    </Accordion.Root>
  ),
};

const Widget = WIDGETS[widget];
const reactRoot = createRoot(root);
connect((record) => reactRoot.render(<Widget record={record} />));
