/** Types that fail to compile unless their first argument has what the others name. */

/** The union of the space-separated words of a string. */
export type Words<Text> = Text extends `${infer First} ${infer Rest}` ? First | Words<Rest> : Text;
export type Includes<Union, Released extends Union> = Released;
/** A function that accepts `Args` and returns a `Result`. */
export type Call<Fn extends (...args: never) => Result, Args extends Parameters<Fn>, Result> = Args;
