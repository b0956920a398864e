/** Signs a browser context in to the application. */

import type { Options } from "./options.js";
import type { Context } from "./playwright.js";

const PASSWORD = "input[type=password]:visible";
const USER = "form:has([type=password]) input:is([type=text], [type=email], :not([type])):visible";

export async function signIn(context: Context, { url, login, cookies }: Options): Promise<void> {
  for (const cookie of cookies ?? []) {
    const [, name, value = ""] = /^([^=]+)=(.*)$/.exec(cookie) ?? [];
    if (!name) throw new Error("a cookie must have the form NAME=VALUE");
    await context.addCookies([{ name, value, url: new URL(url).origin }]);
  }
  if (!login) return;
  const page = await context.newPage();
  try {
    await page.goto(new URL(login.url, url).href);
    await page.fill(USER, login.user);
    await page.fill(PASSWORD, login.password);
    await page.keyboard.press("Enter");
    await page.waitForSelector(PASSWORD, { state: "hidden" });
  } catch (cause) {
    const fix = "check the URL, the user and the password, or pass a cookie";
    throw new Error(`cannot sign in at ${login.url} as ${login.user}; ${fix}`, { cause });
  } finally {
    await page.close();
  }
}
