/** Plays incident INC-12: a thief uses an SVID of the payments API, and an operator responds with real commands. */

import { equal, ok } from 'node:assert/strict';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { table } from '../../../broker/cli/shared/output.ts';
import type { Containment } from '../../../broker/evidence/impact/containment.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import {
  fingerprint,
  issueSvid,
  operator,
  PAYMENTS,
  refusal,
} from '../../fakes/instance/instance-clients.ts';
import { trustInstance } from '../../fakes/instance/publishing-instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { NetworkPath } from '../../fakes/network/network-path.ts';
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
  const { verifierKey } = await admin.audit('GetCheckpoint', { fresh: true });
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

  async function tryAsThief(): Promise<void> {
    const { reason } = await refusal(
      thief.sign({ key: 'payments/jwt', algorithm: 'ES256', message: MESSAGE }),
    );
    equal(reason, 'CREDENTIAL_FROZEN');
    transcript.say(`The thief is refused: ${reason}`);
  }

  async function stopThief(): Promise<void> {
    transcript.step('Freeze: first the stolen SVID, so that the genuine payments API keeps working');
    await lastmile('audit', 'query', '--workload', PAYMENTS, '--since', '7d', '--count-by', 'credential');
    await lastmile('freeze', 'credential', credential, ...because('stolen SVID of the payments API'));
    await tryAsThief();

    transcript.step('Scope: what did the stolen SVID do?');
    await transcript.summary(instance, 'audit', 'impact', '--credential', credential, '--since', '7d');
  }

  async function contain(): Promise<void> {
    transcript.step("Contain: the thief may have the API's other credentials too, so freeze the workload");
    await lastmile('freeze', 'workload', PAYMENTS, ...because('its host was breached'));

    transcript.step('Rotate: replace the keys that it used, so that verifiers reject the forgeries');
    const misused = because('the thief could use it');
    await lastmile('keys', 'compromise', 'payments/jwt@1', `${MINTING}@1`, 'payments/webhook@1', ...misused);
    await lastmile('keys', 'compromise', 'payments/data@1', '--still-decrypt', ...misused);
    equal(await verdictOn(loot.jwt, issuer), 'refused');
    transcript.say('The bank now refuses the forged JWT.');
  }

  const rows = await withInnocents(instance, issuer, { withApi: stopThief, withoutApi: contain });
  transcript.step('Check the innocent requests: the API worked until its freeze, and the others throughout');
  transcript.say(table(['WORKLOAD', 'REQUESTS', 'RETRIES', 'FAILED', 'WRONG'], rows.map(cells)));
  equal(faultsOf(rows).join('\n'), '', 'an innocent request failed');

  transcript.step('Recover: close the findings, and admit the payments API with new credentials only');
  const all = await findings();
  ok(
    all.every(({ workload }) => workload === PAYMENTS),
    'the detector reported an innocent workload',
  );
  await lastmile('findings', 'acknowledge', ...all.map(({ id }) => id), '--misuse', ...because('the thief'));
  await lastmile('unfreeze', 'workload', PAYMENTS, '--new-credentials', ...because('the leak is closed'));
  await tryAsThief();

  transcript.step('Report');
  await transcript.summary(instance, 'incident', 'report', REFERENCE);
  await mkdir(out, { recursive: true });
  for (const extension of ['md', 'html'])
    await lastmile('incident', 'report', REFERENCE, '--out', join(out, `${REFERENCE}.${extension}`));
  await lastmile('audit', 'verify', '--verifier-key', verifierKey);

  transcript.step("Confirm: the workload's verdict, which the console shows too");
  transcript.say(await requireContained(instance));
  transcript.say(`\nOpen the report: ${pathToFileURL(join(out, `${REFERENCE}.html`))}`);
}

/** Returns the verdict's text. */
async function requireContained({ directory }: WeekInstance): Promise<string> {
  const impact = ['audit', 'impact', '--workload', PAYMENTS, '--since', '7d', '--json'];
  const printed = await runLastmile([...impact, '--instance', directory, '--timeout', '120']);
  const { verdict, containment } = JSON.parse(printed) as Containment;
  equal(verdict, 'contained', containment);
  return containment;
}

function cells({ item, requests, retries, failed, wrong }: Row): string[] {
  const failures = failed.values().reduce((sum, times) => sum + times, 0);
  return [item, ...[requests, retries, failures, wrong].map(String)];
}
