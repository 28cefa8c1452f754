/** Signs a file with cosign through the Transit agent, without contacting Sigstore's services. */

import type { Shell } from './shell.ts';

/** @returns a summary */
export async function signWithCosign(shell: Shell): Promise<string> {
  shell.write('notes.txt', 'Release 1.0\n');
  await shell.run('cosign signing-config create --out no-services.json');
  await shell.run('cosign trusted-root create --out empty-root.json');
  await shell.run(
    "lastmile-agent exec --as billing --alias release=billing/invoices --artefact notes.txt --reason 'release 1.0' -- " +
      'cosign sign-blob notes.txt --key hashivault://release --bundle notes.json --signing-config no-services.json --trusted-root empty-root.json',
  );
  const { messageSignature } = JSON.parse(shell.read('notes.json').toString());
  shell.write('notes.sig', Buffer.from(messageSignature.signature, 'base64'));
  shell.write('cosign.pub', await shell.quietly('lastmile public-key billing/invoices --as billing'));
  await shell.run('openssl dgst -sha256 -verify cosign.pub -signature notes.sig notes.txt');
  const [, entry] = await shell.run(
    'lastmile audit find --file notes.txt --key billing/invoices --as auditor',
    /entry: +(\d+)/,
  );
  return `audit entry ${entry}`;
}
