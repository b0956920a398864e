/** The reader's steps. Each takes the context of a tab. */

export const DRAFT = "My draft";

export const type =
  (label, text = DRAFT) =>
  ({ tab }) =>
    tab.type(label, text);
export const press =
  (name, role) =>
  ({ tab }) =>
    tab.press(name, role);
export const send =
  (name) =>
  ({ tab }) =>
    tab.send(name);
export const click =
  (selector) =>
  ({ page }) =>
    page.locator(selector).first().click();
export const key =
  (name) =>
  ({ page }) =>
    page.keyboard.press(name);
export const enter = key("Enter");
export const pickBob = (opener) => [click(opener), press("Bob", "option")];

/** A dialog fades out in real time, whatever the fake clock says. */
export async function closeDialog({ tab, page }) {
  await tab.press("Close");
  await page.getByRole("button", { name: "Close" }).waitFor({ state: "hidden" });
}

export async function typeInFrame({ page }) {
  await page.waitForFunction(() => globalThis.tinymce.activeEditor?.initialized);
  await page.locator("iframe").click();
  await page.evaluate(() =>
    globalThis.tinymce.activeEditor.getDoc().execCommand("insertText", false, "Hi"),
  );
}

export async function draw({ page }) {
  const { x, y } = await page.locator("canvas").boundingBox();
  await page.mouse.move(x + 10, y + 10);
  await page.mouse.down();
  await page.mouse.move(x + 60, y + 40);
  await page.mouse.up();
}

export async function openFileChooser(context) {
  const { page } = context;
  [context.chooser] = await Promise.all([page.waitForEvent("filechooser"), page.click("label")]);
}

export function chooseFile({ chooser }) {
  return chooser.setFiles({ name: "notes.txt", mimeType: "text/plain", buffer: Buffer.from("Hi") });
}
