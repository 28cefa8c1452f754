// Connects tests to Lastmile's test container. Copy it into your project.

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'lastmile-client';

/** Resolves to a client with the identity `name`, which is closed when the test `context` ends. */
export async function connectAs(name, context) {
  const url = process.env.LASTMILE_TEST_URL;
  if (!url) throw new Error('set LASTMILE_TEST_URL to the test container, such as http://127.0.0.1:7440');
  const response = await fetch(new URL(`/clients/${name}`, url));
  if (!response.ok) throw new Error(await response.text());
  const { target, brokerId, ...pem } = await response.json();

  const directory = mkdtempSync(join(tmpdir(), 'lastmile-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const file = (member) => {
    writeFileSync(join(directory, member), pem[member], { mode: 0o600 });
    return join(directory, member);
  };
  const svid = {
    certificateFile: file('certificate'),
    keyFile: file('key'),
    trustBundleFile: file('trustBundle'),
  };
  const client = await connect({ target, brokerId, svid });
  context.after(() => client.close());
  return client;
}
