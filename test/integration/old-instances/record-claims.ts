/** Records a cluster's object claims: one for an import, one for a removal, and a loss of records. */

import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { statePath } from '../../../broker/common/state-files/names.ts';
import type { ClusterBroker, RunningCluster } from '../../fakes/cluster/cluster.ts';
import { ALWAYS, type FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { interruptCreation } from '../../with-tools/cluster/leftovers.ts';
import { type ClaimsRecord, IMPORTED_KEY, INTERRUPTED_KEY } from './dossiers-and-claims.ts';
import type { Release } from './release.ts';

const LEGACY = { ckaId: 'b0030001b0030002b0030003b0030004', label: 'legacy' };

/** Puts a key pair on token a without the broker. Call it before the broker starts. */
export function addLegacyObject(directory: string): void {
  const cwd = join(directory, 'tokens/a');
  const file = join(directory, 'legacy.pem');
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  writeFileSync(file, privateKey.export({ type: 'pkcs8', format: 'pem' }));
  const pin = readFileSync(join(directory, 'secrets/token-a.pin'), 'utf8').trim();
  const names = ['--token', 'lastmile-a', '--id', LEGACY.ckaId, '--label', LEGACY.label];
  const env = { ...process.env, SOFTHSM2_CONF: 'softhsm2.conf' };
  execFileSync('softhsm2-util', ['--import', file, ...names, '--pin', pin], { cwd, env });
  rmSync(file);
  const { uid, gid } = statSync(cwd);
  execFileSync('chown', ['-R', `${uid}:${gid}`, cwd]);
}

/** Takes a cluster of two members whose only token is behind `front`, and leaves the founder as its only member. */
export async function leaveClaims(
  release: Release,
  { brokers, postgres }: RunningCluster,
  front: FaultyCryptoki,
): Promise<Omit<ClaimsRecord, 'commit'>> {
  const [founder, lost] = brokers as [ClusterBroker, ClusterBroker];
  const lastmile = (line: string) => release.lastmile(founder, `${line} --as operator`);
  await lastmile(
    `keys import ${IMPORTED_KEY} --purpose sign --algorithm ES256 --token a --cka-id ${LEGACY.ckaId} --as-is`,
  );

  await lost.stop();
  await postgres.restore(await postgres.backup());
  await untilShown(founder, 'status', `go-on --without ${lost.origin}`);
  await lastmile(`cluster go-on --without ${lost.origin} --reason fire`);
  await lastmile(`cluster remove ${lost.origin} --reason fire`);

  front.fail('C_DestroyObject', 'CKR_ACTION_PROHIBITED', ALWAYS);
  await interruptCreation(founder, front);
  // The broker claims the object before it tries to delete it.
  await untilShown(founder, 'audit query --operation remove-unfinished', INTERRUPTED_KEY);
  const unfinished = statePath(join(founder.directory, 'state'), 'unfinishedObjects');
  const [{ serial, ckaId, label }] = JSON.parse(readFileSync(unfinished, 'utf8'));
  return { imported: { serial, ...LEGACY }, leftover: { serial, ckaId, label } };
}

async function untilShown(broker: ClusterBroker, line: string, text: string): Promise<void> {
  const deadline = Date.now() + 90_000;
  for (;;) {
    const { out, err } = await broker.type(`${line} --json`);
    if (out.includes(text)) return;
    if (Date.now() > deadline) throw new Error(`\`${line}\` does not show ${text}:\n${out}${err}`);
    await sleep(500);
  }
}
