import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { addClient } from '../../../broker/server/dev/add-client.ts';
import { loopbackConnectionSettings } from '../../../broker/server/dev/client-profiles.ts';
import { ADMINISTRATOR } from '../../../broker/server/dev/demo-identities.ts';
import { programFor, runCommand } from '../commands/run-command.ts';
import type { At } from './instance-clients.ts';

/** An approver of a running instance, who uses their own key and the `lastmile` CLI. */

export interface InstancePerson {
  readonly id: string;
  readonly spiffeId: string;
  readonly privateKey: KeyObject;
  /** PKCS#8 in PEM. */
  readonly keyFile: string;
  /** The block of `approvers`. */
  readonly block: string;
}

/** The administrator of every instance, as an approver. */
export const OPERATOR = { id: 'operator', spiffeId: ADMINISTRATOR } as const;

/** Creates a JWS key, plus an X.509-SVID and client profile for a new identity. Call it before the broker starts. */
export async function makePerson(
  directory: string,
  id: string,
  spiffeId: string = `spiffe://example.org/human/${id}`,
): Promise<InstancePerson> {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  await mkdir(join(directory, 'approvers'), { recursive: true });
  const keyFile = join(directory, 'approvers', `${id}.pem`);
  await writeFile(keyFile, privateKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 });
  if (spiffeId !== ADMINISTRATOR)
    await addClient(
      directory,
      { name: id, spiffeId },
      loopbackConnectionSettings({ workloadsPort: 0, controlPort: 0 }),
    );
  const jwk = JSON.stringify(publicKey.export({ format: 'jwk' }));
  const block = `  - { id: ${id}, spiffeId: ${spiffeId}, keys: [{ method: jws, publicKey: '${jwk}' }] }\n`;
  return { id, spiffeId, privateKey, keyFile, block };
}

export interface Outcome {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

/** Runs one `lastmile` command on the instance, and accepts any exit code. */
export async function lastmile(at: At, args: readonly string[]): Promise<Outcome> {
  const argv = [...args, '--instance', at.directory];
  const { code, out, err } = await runCommand(argv, { program: programFor(argv) });
  return { code, out, err };
}

/** `lastmile … --json`. @throws Error with stderr if the exit code is not 0 */
export async function lastmileJson<T>(at: At, args: readonly string[]): Promise<T> {
  const { code, out, err } = await lastmile(at, [...args, '--json']);
  if (code !== 0) throw new Error(`lastmile ${args.join(' ')} ended with ${code}: ${err}`);
  return JSON.parse(out) as T;
}

/** Approves through the CLI with the approver's own key. */
export function approve(at: At, { id, keyFile }: InstancePerson, approval: string): Promise<Outcome> {
  return lastmile(at, ['approvals', 'approve', approval, '--as', id, '--jws-key', keyFile, '--yes']);
}

export function reject(at: At, { id }: InstancePerson, approval: string, reason: string): Promise<Outcome> {
  return lastmile(at, ['approvals', 'reject', approval, '--as', id, '--reason', reason]);
}
