import { Avatar, Brand } from "@/components/icons";
import { signIn } from "@/server/session";

const ACCOUNTS = [1, 2, 3, 4].map((number) => ({ id: `demo${number}`, name: `Demo ${number}` }));

export default async function SignIn({ searchParams }: PageProps<"/sign-in">) {
  const hasFailed = "failed" in (await searchParams);
  return (
    <main className="sign-in">
      <Brand />
      <h1>Choose a demo account</h1>
      <p>Sign in with another one in a private window to work side by side.</p>
      {hasFailed && <p role="alert">That account was not accepted.</p>}
      <form action={signIn}>
        <input type="hidden" name="password" value="demo-password" />
        {ACCOUNTS.map((account) => (
          <button key={account.id} type="submit" name="email" value={`${account.id}@example.com`}>
            <Avatar user={account} /> {account.name} <small>{account.id}@example.com</small>
          </button>
        ))}
      </form>
    </main>
  );
}
