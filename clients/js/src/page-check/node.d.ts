// The package builds without @types/node, whose globals would leak into the browser's modules.

declare module "node:child_process" {
  export function spawn(
    command: string,
    options: { shell: true; stdio: (string | number)[]; timeout: number },
  ): { on(event: "exit" | "error", listener: (result: unknown) => void): void };
}

declare module "node:fs" {
  export function existsSync(path: string): boolean;
}

declare module "node:path" {
  export const delimiter: string;
  export function join(...parts: string[]): string;
}

declare module "node:process" {
  const process: { env: Record<string, string | undefined>; exitCode: number; getuid?(): number };
  export default process;
}

declare module "node:timers/promises" {
  export function setTimeout(delayMs: number): Promise<void>;
}

declare module "node:util" {
  type Value<Option> = Option extends { type: "boolean" }
    ? boolean
    : Option extends { multiple: true }
      ? string[]
      : string;

  export function parseArgs<Options>(config: { options: Options; allowPositionals: true }): {
    values: { [Name in keyof Options]?: Value<Options[Name]> };
    positionals: string[];
  };
}
