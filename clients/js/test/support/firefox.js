/** A stock Firefox under Playwright, which drives it through WebDriver BiDi. */

import { firefox } from "playwright-core";

/** Playwright's profile already turns off updates, Safe Browsing and the upload of telemetry. */
const PREFERENCES = {
  // Only `localhost` and IP addresses remain reachable.
  "network.dns.disabled": true,
  "network.proxy.type": 0,
  "network.captive-portal-service.enabled": false,
  "dom.push.connection.enabled": false,
  "toolkit.telemetry.unified": false,
  // Each page has its own context, for which spare processes only cost time.
  "dom.ipc.processPrelaunch.enabled": false,
};

/** @param {string} executablePath */
export async function launchFirefox(executablePath) {
  const browser = await firefox.launch({
    channel: "moz-firefox",
    executablePath,
    firefoxUserPrefs: PREFERENCES,
    handleSIGTERM: false,
  });
  omitMediaEmulation(browser);
  return browser;
}

/** Playwright sends this command for every context, with no option, and Firefox 153 lacks it. */
function omitMediaEmulation(browser) {
  const session = browser._connection.toImpl(browser)._browserSession;
  const send = session.send.bind(session);
  session.send = async (method, params) =>
    method === "emulation.setMediaFeaturesOverride" ? {} : send(method, params);
}
