/**
 * Runs the main commands against one broker and lists their exit codes and `--json` keys, as `run CASE: item`.
 * The lists of released versions refer to the cases by name: add cases, but do not rename or remove them.
 */

import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { typeIn } from '../fakes/commands/terminal.ts';
import { startInstance } from '../fakes/instance/instance.ts';
import { BILLING, PAYMENTS } from '../fakes/instance/instance-clients.ts';
import { lastmile, makePerson } from '../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../fakes/instance/instance-policy.ts';
import { editYaml, putFile } from '../fakes/instance-config.ts';
import { testVendor } from '../fakes/key-attestation.ts';

async function prepare(directory: string): Promise<void> {
  await putFile({ directory }, 'message', 'a message');
  await putFile({ directory }, 'claims', '{"sub":"alice"}');
  await endPolicyWith(
    directory,
    `  - {id: tokens, workloads: ["${PAYMENTS}"], keys: [mint/tokens], operations: [sign-jwt], limits: [{max: 9, per: life, by: key}]}
  - {id: treasury, workloads: ["${PAYMENTS}"], keys: [billing/invoices], operations: [sign], quorum: {approvals: 1, of: treasury, within: 1d}}
keys: [{id: decoys, keys: [payments/master], canary: true}]
groups: {treasury: [alice]}
approvers:
${(await makePerson(directory, 'alice')).block}`,
  );
}

async function writeTrustFile(directory: string): Promise<void> {
  for (const line of [
    'public-key billing/invoices --out invoices.pem --as billing',
    'audit verifier-key --out log.vkey --as auditor',
    'policy trust policy.yaml --key billing/invoices --public-key invoices.pem --verifier-key @log.vkey --out trust.yaml',
  ]) {
    const { code, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
    if (code !== 0) throw new Error(`${line}: ${err}`);
  }
}

/** Writes a test vendor's attestation of the key, and returns the options that name it and `vendor.root`. */
async function writeEvidence(directory: string, publicKeyPem: string): Promise<string> {
  const vendor = await testVendor('yubihsm');
  const files = [await vendor.attest(publicKeyPem), ...vendor.chain];
  for (const { name, bytes } of files) await writeFile(join(directory, name), bytes);
  await writeFile(join(directory, 'vendor.root'), vendor.root);
  return `${files.map(({ name }) => `--attestation ${name}`).join(' ')} --attestation-root vendor.root`;
}

export async function currentCommandResults(): Promise<readonly string[]> {
  await using cleanup = new AsyncDisposableStack();
  const instance = cleanup.adopt(await startInstance({ prepare }), async (open) => void (await open.stop()));
  const { directory } = instance;
  const items: string[] = [];
  /** Runs `lastmile LINE --json`, records the result under `name`, and returns the parsed output. */
  const run = async (name: string, line: string) => {
    const { code, out, err } = await typeIn(directory, [...line.split(' '), '--json'], '', {
      LASTMILE_INSTANCE: directory,
    });
    const output = out === '' ? undefined : JSON.parse(out);
    const error = /^\{$.*^\}$/ms.exec(err)?.[0] ?? '{}';
    const paths = [...jsonPaths(output), ...jsonPaths(JSON.parse(error), 'stderr')];
    items.push(...[`exit=${code}`, ...paths].map((item) => `run ${name}: ${item}`));
    return output;
  };

  await run('config check', 'config check');
  await run('policy check', 'policy check policy.yaml');
  await run('policy check, invalid file', 'policy check claims');
  await run(
    'policy explain',
    `policy explain --workload ${PAYMENTS} --key payments/jwt --operation sign --as operator`,
  );
  await run('status', 'status --as operator');
  await run('tokens list', 'tokens list --as operator');
  await run('keys create', 'keys create mint/tokens --purpose sign --algorithm ES256 --as operator');
  await run('keys list', 'keys list --as operator');
  await run('keys show', 'keys show mint/tokens --as operator');
  await run('keys show, unknown key', 'keys show no/such --as operator');

  const signed = await run('sign', 'sign payments/jwt message --as payments');
  await writeFile(join(directory, 'signature'), signed?.signature ?? '', 'base64');
  await run('sign, denied', 'sign payments/data message --as payments');
  await run('sign, missing file', 'sign payments/jwt absent --as payments');
  await run('verify', 'verify payments/jwt message --signature signature --as payments');
  await run('verify, other message', 'verify payments/jwt claims --signature signature --as payments');
  await run('sign-jwt', 'sign-jwt mint/tokens claims --lifetime 5m --as payments');
  await run('public-key', 'public-key payments/jwt --as payments');
  await run('mac', 'mac payments/webhook message --as payments');
  await run('encrypt', 'encrypt payments/data message --out encrypted --as payments');
  await run('decrypt', 'decrypt payments/data encrypted --out decrypted --as payments');
  await run(
    'decrypt, other associated data',
    'decrypt payments/data encrypted --associated-data x --out rejected --as payments',
  );

  await run('sign, approval required', 'sign billing/invoices message --as payments');
  const approvals = await run('approvals list', 'approvals list --as alice');
  await run('approvals show', `approvals show ${approvals?.[0]?.id} --as alice`);
  await run(
    'approvals approve',
    `approvals approve ${approvals?.[0]?.id} --jws-key approvers/alice.pem --yes --as alice`,
  );
  await run(
    'sign, with a proof',
    'sign billing/invoices message --out message.sig --proof message.proof --as payments',
  );
  await writeTrustFile(directory);
  await run('verify, at a gate', 'verify billing/invoices message --trust trust.yaml');
  await run(
    'verify, refused at a gate',
    'verify billing/invoices claims --trust trust.yaml --signature message.sig --proof message.proof',
  );
  await run('freeze', `freeze workload ${BILLING} --reason test --as operator`);
  await run('unfreeze', `unfreeze workload ${BILLING} --reason test --as operator`);

  await run('audit query', 'audit query --key payments/jwt --operation sign --limit 1 --as auditor');
  await run('audit show', `audit show ${signed?.log?.leafIndex} --as auditor`);
  await run('audit verify', 'audit verify --verifier-key @log.vkey --as auditor');
  await run('audit impact', `audit impact --workload ${PAYMENTS} --as auditor`);
  await run('audit bundle', `audit bundle --workload ${PAYMENTS} --from 1d --out bundle --as auditor`);
  await run('backup create', 'backup create backup --as operator');
  await run('backup verify', 'backup verify backup');
  await rm(join(directory, 'backup/state/state.db'), { force: true });
  await run('backup verify, missing file', 'backup verify backup');
  await run('keys rotate', 'keys rotate payments/data --reason test --no-wait --as operator');
  await run('keys rotate, with overlap', 'keys rotate payments/jwt --reason test --as operator');
  await run('keys rotation pause', 'keys rotation pause payments/jwt --reason test --as operator');
  await run('keys rotation list', 'keys rotation list --as operator');
  await run('keys rotation resume', 'keys rotation resume payments/jwt --reason test --as operator');

  await run('sign, canary', 'sign payments/master message --algorithm ES256 --as payments');
  const findings = async () => (await run('findings list', 'findings list --as auditor')).findings;
  while ((await findings()).length === 0) await sleep(100);
  const [{ id }] = await findings();
  await run('findings show', `findings show ${id} --as auditor`);
  await run('findings acknowledge', `findings acknowledge ${id} --reason test --as operator`);

  await run('sign-files', 'sign-files payments/jwt message claims --as payments');
  await run(
    'policy explain, logged request',
    `policy explain --entry ${signed?.log?.leafIndex} --as operator`,
  );
  await putFile(
    instance,
    'posture.json',
    JSON.stringify(await run('audit posture', 'audit posture --as auditor')),
  );
  await run(
    'keys create, if absent',
    'keys create mint/later --purpose sign --algorithm ES256 --if-absent --as operator',
  );
  await editYaml(instance, (yaml) => yaml.set('clock', { maxDoubt: '1m' }), 'policy.yaml');
  const reload = await lastmile(instance, ['policy', 'reload', '--as', 'operator']);
  if (reload.code !== 0) throw new Error(`the weaker policy was not loaded: ${reload.err}`);
  await run('audit posture, new failure', 'audit posture --baseline posture.json --as auditor');

  await run('policy limits', 'policy limits --as operator');
  await run('keys outstanding', 'keys outstanding payments/data@1 --as operator');
  await run('keys pool fill', 'keys pool fill zones --algorithm ES256 --size 1 --as operator');
  await run('keys pool list', 'keys pool list zones --as operator');
  await run('freeze', `freeze workload ${BILLING} --reason test --as operator`);
  await run(
    'unfreeze, new credentials',
    `unfreeze workload ${BILLING} --new-credentials --reason test --as operator`,
  );
  await run('freezes', 'freezes --as operator');
  await run('ca auto-renew', `ca auto-renew ${PAYMENTS} --as operator`);
  await run('identity renew', 'identity renew --as payments');

  await run('status, check', 'status --check --as operator');
  await run('status, certificates', 'status --certificates --as operator');
  await run('keys unused', 'keys unused --as auditor');
  await run('audit grants', `audit grants --workload ${PAYMENTS} --as auditor`);
  await run('policy history', 'policy history --as operator');

  await run('audit access-review, one key', 'audit access-review --key billing/invoices --as auditor');
  await run('audit report', 'audit report --since 1d --as auditor');
  await run('audit query, unknown name', 'audit query --key payments/jwr --as auditor');
  await run('certificates list', 'certificates list --as operator');
  const dossier = await run('keys dossier', 'keys dossier mint/tokens --as operator');
  await run('keys dossier, not attested', 'keys dossier mint/tokens --require-attestation --as operator');
  const evidence = await writeEvidence(directory, dossier?.versions?.[0]?.replicas?.[0]?.publicKeyPem);
  await run('keys dossier, with evidence', `keys dossier mint/tokens ${evidence} --as operator`);
  await run(
    'keys dossier, to a file',
    `keys dossier mint/tokens ${evidence} --out dossier.json --as operator`,
  );
  const verifyDossier = 'audit verify --dossier dossier.json --verifier-key @log.vkey';
  await run('audit verify, dossier', `${verifyDossier} --attestation-root vendor.root`);
  await run('audit verify, dossier without a root', verifyDossier);

  await instance.end();
  const { code } = await lastmile(instance, ['status', '--as', 'operator', '--timeout', '1']);
  return [...items, `run status, broker stopped: exit=${code}`];
}

/** The path of every key in `value`, as jq writes it: `.log.leafIndex`, `[].id`. */
export function jsonPaths(value: unknown, path = ''): readonly string[] {
  if (Array.isArray(value)) return value.flatMap((item) => jsonPaths(item, `${path}[]`));
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, child]) => [
    `${path}.${key}`,
    ...jsonPaths(child, `${path}.${key}`),
  ]);
}
