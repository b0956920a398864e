/** `platform` is the test's application. */

import { fail } from "@sveltejs/kit";
import { superValidate } from "sveltekit-superforms/server";

/** Validates one text. The library's own adapters would add a dozen validators to the build. */
function textField(name) {
  const issues = [{ path: [name], message: "Too short" }];
  return {
    superFormValidationLibrary: "custom",
    id: name,
    jsonSchema: { type: "object", properties: { [name]: { type: "string" } }, required: [name] },
    defaults: { [name]: "" },
    constraints: {},
    shape: {},
    validate: (data) =>
      data[name].length < 3 ? { success: false, issues } : { success: true, data },
  };
}

export async function load({ platform: { record } }) {
  return {
    title: record.title,
    edit: await superValidate({ notes: record.notes }, textField("notes")),
    reply: await superValidate(textField("comment")),
  };
}

function saving(name) {
  return async ({ request, platform }) => {
    const form = await superValidate(request, textField(name));
    if (!form.valid) return fail(400, { form });
    platform.save(form.data);
    return { form };
  };
}

export const actions = { edit: saving("notes"), reply: saving("comment") };
