/** The part of Playwright that the check uses. The package builds without that optional peer. */

export interface Browser {
  newContext(options?: { storageState?: string; serviceWorkers?: "block" }): Promise<Context>;
  close(): Promise<void>;
}

export interface Context {
  newPage(): Promise<Page>;
  addCookies(cookies: { name: string; value: string; url: string }[]): Promise<void>;
  close(): Promise<void>;
}

export interface Page {
  keyboard: {
    type(text: string, options?: { delay: number }): Promise<void>;
    press(key: string): Promise<void>;
  };
  mouse: {
    move(x: number, y: number, options?: { steps: number }): Promise<void>;
    down(): Promise<void>;
    up(): Promise<void>;
  };
  context(): { newCDPSession(page: unknown): Promise<DevTools> };
  addInitScript(source: string): Promise<unknown>;
  goto(url: string): Promise<unknown>;
  evaluate(expression: string): Promise<unknown>;
  click(selector: string): Promise<void>;
  fill(selector: string, text: string): Promise<void>;
  selectOption(selector: string, value: string): Promise<unknown>;
  waitForSelector(selector: string, options: { state: "hidden" }): Promise<unknown>;
  screenshot(options: { path: string; caret: "initial" }): Promise<unknown>;
  route?(pattern: string, handle: (route: Route) => Promise<void>): Promise<unknown>;
  unroute?(pattern: string): Promise<void>;
  close(): Promise<void>;
}

export interface DevTools {
  send(method: "Input.dispatchTouchEvent", parameters?: object): Promise<unknown>;
}

export interface Route {
  request(): { headers(): Record<string, string> };
  abort(code: string): Promise<void>;
  continue(): Promise<void>;
}
