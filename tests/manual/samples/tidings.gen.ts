/** Stands for what `tidings types` generates for the samples' application. */

export declare const queries: {
  board: { readonly name: "board" };
  tasks: { readonly name: "tasks" };
};
