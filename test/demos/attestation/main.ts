/** `npm run demo:attestation`: one SVID on two software TPMs. Exits 1 unless only the enrolled, unchanged machine signs. */

import { copyFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { YAMLMap, YAMLSeq } from 'yaml';
import { connect, LastmileError } from '../../../broker/client/client.ts';
import { createTpmCa } from '../../fakes/identity/ek-certificate.ts';
import { type Swtpm, startSwtpm } from '../../fakes/identity/swtpm.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import {
  connectOptions,
  type Entry,
  entries,
  operator,
  readProfile,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

interface AttestedEntry extends Entry {
  readonly attested?: { readonly evidence: readonly { kind: string; claims: Record<string, string> }[] };
}

const KEY = 'payments/jwt';
const print = (line = ''): void => void process.stdout.write(`${line}\n`);
const short = (hex = '-'): string => hex.slice(0, 16).padEnd(18);

await using cleanup = new AsyncDisposableStack();
const manufacturer = await createTpmCa();
async function startMachine(name: string): Promise<Swtpm> {
  const machine = cleanup.adopt(await startSwtpm(manufacturer), (started) => started.stop());
  await machine.extend(7, 'secure boot is on');
  print(`Started machine ${name}: ek ${short(machine.ek)}pcr7 ${short(await machine.pcr(7)).trim()}`);
  return machine;
}
const a = await startMachine('A');
const b = await startMachine('B');

const enrolled = `claims.tpm.ek == "${a.ek}" && claims.tpm.pcr7 == "${await a.pcr(7)}"`;
async function prepare(directory: string): Promise<void> {
  await writeFile(join(directory, 'tpm-roots.pem'), manufacturer.rootPem, { mode: 0o644 });
  const hardware = [{ name: 'tpm', type: 'tpm', roots: 'tpm-roots.pem', pcrs: [7] }];
  await editYaml({ directory }, (yaml) => yaml.set('attestation', { audience: 'lastmile', hardware }));
  await editYaml(
    { directory },
    (yaml) => {
      const rule = (yaml.get('rules') as YAMLSeq<YAMLMap>).items.find(
        (one) => one.get('id') === 'payments-signs',
      )!;
      rule.set('evidence', { has: ['tpm'], max_age: '10m' });
      rule.set('when', enrolled);
    },
    'policy.yaml',
  );
}
const instance = cleanup.adopt(await startInstance({ prepare }), (started) => started.stop());
print(`Started a broker. The rule for ${KEY} requires the payments SVID and:\n  ${enrolled}\n`);

/** Copies the one SVID and its key to the machine, attests there, and signs. */
async function signOn(machine: Swtpm): Promise<string> {
  const { certificate, key, trustBundle } = readProfile(instance, 'payments');
  const svid = {
    certificateFile: join(machine.directory, 'svid.pem'),
    keyFile: join(machine.directory, 'svid.key'),
    trustBundleFile: join(instance.directory, trustBundle),
  };
  await copyFile(join(instance.directory, certificate), svid.certificateFile);
  await copyFile(join(instance.directory, key), svid.keyFile);
  await using client = await connect({
    ...connectOptions(instance, 'payments', 'target'),
    svid,
    evidence: { from: 'tpm', tcti: machine.tcti },
    deadlineMs: 60_000,
  });
  try {
    await client.sign({ key: KEY, algorithm: 'ES256', message: Buffer.from('a message') });
    return 'signed';
  } catch (error) {
    if (error instanceof LastmileError && error.reason === 'POLICY_DENIED') return 'refused';
    throw error;
  }
}

const expected: string[] = [];
const row = (decision: string, ek?: string, pcr7?: string): string =>
  `${decision.padEnd(10)}${short(ek)}${short(pcr7)}`.trim();
async function show(title: string, machine: Swtpm, wanted: 'signed' | 'refused'): Promise<void> {
  const result = await signOn(machine);
  print(`${title.padEnd(48)}${result}${result === wanted ? '' : `, FAILED: expected ${wanted}`}`);
  if (result !== wanted) process.exitCode = 1;
  expected.push(row(wanted === 'signed' ? 'allow' : 'deny', machine.ek, await machine.pcr(7)));
}
await show('Machine A, enrolled', a, 'signed');
await show('Machine B, with a copy of the SVID and its key', b, 'refused');
await a.extend(7, 'another boot loader');
await show('Machine A, after PCR 7 changed', a, 'refused');

await using auditor = await operator(instance, 'auditor');
const uses: readonly AttestedEntry[] = await entries(auditor, { kind: 'key-use', key: KEY });
const rows = uses.toReversed().map(({ decision, attested }) => {
  const claims = attested?.evidence.find(({ kind }) => kind === 'tpm')?.claims;
  return row(decision, claims?.['ek'], claims?.['pcr7']);
});
print(`\nThe audit log for ${KEY}:\n${[row('DECISION', 'EK', 'PCR7'), ...rows].join('\n')}`);
if (rows.join() !== expected.join()) {
  print(`FAILED: expected\n${expected.join('\n')}`);
  process.exitCode = 1;
}
