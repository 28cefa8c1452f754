// Connects tests to Lastmile's test container. Copy it into your project.

import { connect } from 'lastmile-client';

/** Resolves to a client with the identity `name`, which is closed when the test `context` ends. */
export async function connectAs(name, context) {
  const url = process.env.LASTMILE_TEST_URL;
  if (!url) throw new Error('set LASTMILE_TEST_URL to the test container, such as http://127.0.0.1:7440');
  const response = await fetch(new URL(`/clients/${name}`, url));
  if (!response.ok) throw new Error(await response.text());
  const client = await connect({ profile: await response.json(), deadlineMs: 20_000 });
  context.after(() => client.close());
  return client;
}
