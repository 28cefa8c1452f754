/** Plays incident INC-12: a thief uses an SVID of the payments API, and an operator responds with real commands. */

import { equal, ok } from 'node:assert/strict';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { table } from '../../../broker/cli/shared/output.ts';
import { fingerprint, issueSvid, operator, PAYMENTS, refusal } from '../../fakes/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { NetworkPath } from '../../fakes/network-path.ts';
import { trustInstance } from '../../fakes/publishing-instance.ts';
import { until } from '../../fault/broker/harness.ts';
import { MESSAGE } from '../rotation/answers.ts';
import { steal, verdictOn } from '../rotation/incident.ts';
import { faultsOf, type Row } from '../rotation/table.ts';
import { withInnocents } from './innocents.ts';
import type { Transcript } from './transcript.ts';
import { connectWithSvid, type WeekInstance } from './week.ts';

const REFERENCE = 'INC-12';
const CANARY = 'payments/master-export';
const MINTING = 'payments/statements';
/** Only Linux routes all of 127.0.0.0/8 to loopback by default. */
const THIEF_ADDRESS = process.platform === 'linux' ? '127.66.0.7' : '127.0.0.1';
const SIGNALS = ['decryption-spike', 'canary', ...(process.platform === 'linux' ? ['new-network'] : [])];

/** Adds a canary key, and publishes the key whose JWTs the thief forges. */
export async function prepareForTheft(directory: string): Promise<void> {
  const listener = {
    address: '127.0.0.1:0',
    name: 'localhost',
    certificate: 'pki/broker.crt',
    key: 'pki/broker.key',
  };
  await editYaml({ directory }, (yaml) => yaml.setIn(['listen', 'publication'], listener));
  const keys = [
    { id: 'decoy', keys: [CANARY], canary: true },
    { id: 'published', keys: [MINTING], publish: { as: 'payments', maxAge: '10s' } },
  ];
  await editYaml({ directory }, (yaml) => yaml.set('keys', keys), 'policy.yaml');
}

/** @throws Error at the first step that fails */
export async function respondToTheft(instance: WeekInstance, transcript: Transcript, out: string) {
  const lastmile = (...args: string[]): Promise<void> => transcript.lastmile(instance, ...args);
  const because = (text: string): string[] => ['--reason', `${REFERENCE}: ${text}`];
  const issuer = `https://localhost:${instance.publicationPort}/payments`;
  using _ = { [Symbol.dispose]: trustInstance(instance.directory) };
  await using admin = await operator(instance);
  await issueSvid(instance, 'stolen', { spiffeId: PAYMENTS });
  const credential = fingerprint(instance, 'stolen');
  await using path = await NetworkPath.to([instance.workloadsPort], THIEF_ADDRESS);
  await using thief = await connectWithSvid(instance, 'stolen', { target: `127.0.0.1:${path.ports[0]}` });
  const findings = async () => (await admin.audit('ListFindings', {})).findings;
  equal((await findings()).length, 0, 'the detector reported the synthetic week');

  transcript.step(`A thief on ${THIEF_ADDRESS} uses a stolen SVID of the payments API`);
  const loot = await steal(thief, issuer, MINTING);
  for (const ciphertext of instance.cards) await thief.decrypt({ key: 'payments/data', ciphertext });
  const probe = await refusal(thief.sign({ key: CANARY, algorithm: 'ES256', message: MESSAGE }));
  equal(await verdictOn(loot.jwt, issuer), 'accepted');
  transcript.say(
    `The thief makes ${loot.made} signatures and decrypts ${instance.cards.length} card records. A bank accepts a forged JWT.`,
  );
  transcript.say(`The thief also tries the canary key ${CANARY}: ${probe.reason}`);

  await until(`the detector reports ${SIGNALS.join(', ')}`, async () => {
    const found = await findings();
    return SIGNALS.every((wanted) => found.some(({ signal }) => signal === wanted));
  });
  transcript.step('Detect: the broker has raised findings');
  await lastmile('findings', 'list');

  const rows = await withInnocents(instance, issuer, async () => {
    transcript.step('Freeze: only the stolen SVID, so that the genuine payments API keeps working');
    await lastmile('audit', 'query', '--workload', PAYMENTS, '--since', '7d', '--count-by', 'credential');
    await lastmile('freeze', 'credential', credential, ...because('stolen SVID of the payments API'));
    const { reason } = await refusal(
      thief.sign({ key: 'payments/jwt', algorithm: 'ES256', message: MESSAGE }),
    );
    equal(reason, 'CREDENTIAL_FROZEN');
    transcript.say(`The thief is refused: ${reason}`);

    transcript.step('Scope: what did the stolen SVID do?');
    await transcript.summary(instance, 'audit', 'impact', '--credential', credential, '--since', '7d');

    transcript.step('Rotate: replace the signing keys, so that verifiers reject the forgeries');
    await lastmile(
      'keys',
      'compromise',
      'payments/jwt@1',
      `${MINTING}@1`,
      ...because('signed for the thief'),
    );
    equal(await verdictOn(loot.jwt, issuer), 'refused');
    transcript.say('The bank now refuses the forged JWT.');
  });
  transcript.step('Check the innocent workloads, which kept working throughout');
  transcript.say(table(['WORKLOAD', 'REQUESTS', 'RETRIES', 'FAILED', 'WRONG'], rows.map(cells)));
  equal(faultsOf(rows).join('\n'), '', 'an innocent request failed');

  transcript.step('Report');
  const all = await findings();
  ok(
    all.every(({ workload }) => workload === PAYMENTS),
    'the detector reported an innocent workload',
  );
  // The other findings stay open, so that the report and the console show both states.
  const canaries = all.filter(({ signal }) => signal === 'canary').map(({ id }) => id);
  await lastmile('findings', 'acknowledge', ...canaries, '--misuse', ...because('the thief tried the decoy'));
  await transcript.summary(instance, 'incident', 'report', REFERENCE);
  await mkdir(out, { recursive: true });
  for (const extension of ['md', 'html'])
    await lastmile('incident', 'report', REFERENCE, '--out', join(out, `${REFERENCE}.${extension}`));
  await lastmile('audit', 'verify');
  transcript.say(`\nOpen the report: ${pathToFileURL(join(out, `${REFERENCE}.html`))}`);
}

function cells({ item, requests, retries, failed, wrong }: Row): string[] {
  const failures = failed.values().reduce((sum, times) => sum + times, 0);
  return [item, ...[requests, retries, failures, wrong].map(String)];
}
