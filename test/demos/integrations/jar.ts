/** Signs a JAR through the PKCS#11 agent, under a rule that needs two approvals. */

import { appendFileSync } from 'node:fs';
import { machine } from 'node:os';
import { join } from 'node:path';
import { print, type Shell } from './shell.ts';

export const P11_KIT_CLIENT: string = `/usr/lib/${machine()}-linux-gnu/pkcs11/p11-kit-client.so`;

const APPROVERS = ['alice', 'bob'];
/** jarsigner may send only a digest, so the rule must allow blind approval. */
const RULE = `  - id: releases-need-two
    workloads: [spiffe://example.org/ns/ci/sa/release]
    keys: [release/jar]
    operations: [sign]
    quorum: { approvals: 2, of: release-managers, within: 1h, blind: true }
`;

async function prepare(shell: Shell): Promise<void> {
  await shell.quietly('lastmile keys create release/jar --purpose sign --algorithm RS256 --algorithm RS384');
  await shell.quietly('lastmile client add ci --spiffe-id spiffe://example.org/ns/ci/sa/release');
  const approvers = [];
  for (const id of APPROVERS) {
    const spiffeId = `spiffe://example.org/human/${id}`;
    await shell.quietly(`lastmile client add ${id} --spiffe-id ${spiffeId}`);
    await shell.quietly(`ssh-keygen -q -t ed25519 -N '' -C ${id} -f ${id}.key`);
    const publicKey = shell.read(`${id}.key.pub`).toString().trim();
    approvers.push({ id, spiffeId, keys: [{ method: 'sshsig', publicKey }] });
  }
  const people = `groups: { release-managers: [${APPROVERS}] }\napprovers: ${JSON.stringify(approvers)}\n`;
  appendFileSync(join(shell.instance, 'policy.yaml'), RULE + people);
  await shell.quietly('lastmile policy reload');
  print(`\nThe policy has this rule:\n${RULE.trimEnd()}`);
  // Java lists a key only if it has a certificate.
  shell.write('jar.pub', await shell.quietly('lastmile public-key release/jar --as ci'));
  for (const command of [
    'mkdir certs',
    'openssl req -x509 -newkey rsa:2048 -noenc -keyout ca.key -subj /CN=CA -days 365 -out certs/ca.pem',
    'openssl x509 -new -force_pubkey jar.pub -subj /CN=Releases -CA certs/ca.pem -CAkey ca.key -days 365 -out certs/jar.pem',
    'jar --create --file app.jar jar.pub',
  ])
    await shell.quietly(command);
  shell.write('pkcs11.cfg', `name = Lastmile\nlibrary = ${P11_KIT_CLIENT}\n`);
}

/** @returns a summary */
export async function signJar(shell: Shell): Promise<string> {
  await prepare(shell);
  const command =
    "lastmile-agent exec --as ci --certificates certs --artefact app.jar --reason 'release 1.0' -- jarsigner " +
    '-keystore NONE -storetype PKCS11 -storepass unused -addprovider SunPKCS11 -providerArg pkcs11.cfg ' +
    '-sigfile RELEASE app.jar release/jar';
  print(`\n$ ${command} &`);
  const waiting = Promise.withResolvers<RegExpExecArray>();
  const signing = shell.quietly(command, (output) => {
    const match = /^.*waiting for approval (\w+) at https:.*\n/m.exec(output);
    if (match !== null) waiting.resolve(match);
  });
  signing.then(() => waiting.reject(new Error('jarsigner did not wait for approval')), waiting.reject);
  const [line, id] = await waiting.promise;
  print(line.trimEnd());

  await shell.run(
    `lastmile approvals show ${id} --as alice`,
    /^(?=.*jarsigner)(?=.*app\.jar)(?=.*release 1\.0)/s,
  );
  for (const name of APPROVERS)
    await shell.excerpt(
      `lastmile approvals approve ${id} --ssh-key ${name}.key --yes --as ${name}`,
      /^approved: .*/m,
    );
  print(`\nThe last approval lets jarsigner finish:\n${(await signing).split(line)[1]!.trim()}`);

  await shell.quietly('jar --extract --file app.jar META-INF');
  await shell.run(
    'openssl cms -verify -binary -inform DER -in META-INF/RELEASE.RSA -content META-INF/RELEASE.SF -CAfile certs/ca.pem -out /dev/null',
  );
  const [, entry] = await shell.run(
    'lastmile audit find --signature META-INF/RELEASE.RSA --key release/jar --as auditor',
    /approved by: +alice, bob.*entry: +(\d+)/s,
  );
  await shell.excerpt(
    `lastmile audit show ${entry} --policy instance/policy.yaml --as auditor`,
    /approved by alice.*verifies.*approved by bob.*verifies.*checkpoint.*?$/ms,
  );
  return `audit entry ${entry}, approved by ${APPROVERS.join(' and ')}`;
}
