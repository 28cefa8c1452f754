/**
 * `npm run demo:audit [-- --short]`: prints an impact report, then a table of times and verdicts. Exits 1 if a step
 * fails.
 */

import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { table } from '../../../broker/cli/shared/output.ts';
import { FakeWitness, witnessPolicyText } from '../../fakes/audit/witness.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import { CountingCryptoki } from '../../fakes/modules/counting-cryptoki.ts';
import { tamperWithBundle, verifyBundle, writeBundle } from './bundle.ts';
import { backUp, rollBack, signAroundTheBroker } from './insider.ts';
import { containThief, findThief, showReport } from './thief.ts';
import { generateTraffic } from './traffic.ts';

const { values } = parseArgs({ options: { short: { type: 'boolean' } } });
const uses = values.short ? 300 : 12_000;
const print = (text: string): void => void process.stdout.write(`${text}\n`);

const rows: string[][] = [];
/** @param check resolves to a summary of its result, or rejects if the step fails */
async function row(name: string, check: () => Promise<string>): Promise<void> {
  const begun = performance.now();
  const result = await check().then(
    (seen) => ['ok', seen],
    (error: unknown) => {
      process.exitCode = 1;
      print(`FAILED: ${name}: ${String(error)}`);
      return ['FAILED', 'see above'];
    },
  );
  rows.push([name, ((performance.now() - begun) / 1000).toFixed(1), ...result]);
}

const github = new FakeIssuer('github', 'RS256');
const RULE = `  - id: releases
    workloads: ["${github.spiffeId}"]
    keys: [payments/jwt, payments/data, payments/webhook]
    operations: [sign, generate-data-key, decrypt, mac]
    evidence: { issuer: [github] }
`;

await using opened = new AsyncDisposableStack();
print(
  `A release pipeline makes ${uses} uses of its keys in six weeks. 41 of them are a thief's, with genuine OIDC tokens.`,
);
const witness = opened.adopt(await new FakeWitness().listen(), (open) => open.close());
const shim = opened.adopt(new CountingCryptoki(), (made) => made.remove());
const instance = await startInstance({
  program: join(import.meta.dirname, 'backdated-lastmile.ts'),
  prepare: async (directory) => {
    await endPolicyWith(directory, RULE);
    await shim.install(directory);
    await putFile({ directory }, 'witnesses.policy', witnessPolicyText([witness]));
    await editYaml({ directory }, (yaml) => {
      yaml.set('attestation', attestationOf(directory, [github]));
      yaml.setIn(['audit', 'witnesses'], { policy: 'witnesses.policy' });
    });
    backUp(directory);
  },
});
opened.adopt(instance, ({ stop }) => stop().then(() => undefined));
const traffic = await generateTraffic(instance, github, uses);

await row('find the thief', () => findThief(instance, traffic));
print(await showReport(instance));
await row('write a bundle', () => writeBundle(instance, github.spiffeId));
await row('verify it offline', () => verifyBundle(instance));
await row('tamper with its parts', () =>
  tamperWithBundle(instance, values.short ? 1 : Number.POSITIVE_INFINITY),
);
await row('bypass the broker', () => signAroundTheBroker(instance, shim));
await row('see what is replaced', () => containThief(instance));
await row('roll the log back', () => rollBack(instance));
print(table(['WHAT', 'SECONDS', 'VERDICT', 'SEEN'], rows));
