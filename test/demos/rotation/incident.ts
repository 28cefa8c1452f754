/**
 * Simulates a stolen SVID and possibly compromised keys. Operator commands lock out the thief, replace the keys, update
 * verifiers and list the thief's key uses, while innocent workloads keep running.
 */

import { join } from 'node:path';
import { createRemoteJWKSet, errors, jwtVerify } from 'jose';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import {
  fingerprint,
  issueSvid,
  PAYMENTS,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { startPublishingInstance, trustInstance } from '../../fakes/instance/publishing-instance.ts';
import { until } from '../../fault/broker/harness.ts';
import { Loads, SIGNING } from './loads.ts';
import type { Row } from './table.ts';

export interface IncidentReport {
  /** Each completed step, with its time in milliseconds after the alarm. */
  readonly steps: readonly { readonly what: string; readonly atMs: number }[];
  readonly rows: readonly Row[];
  /** The number of results that the thief obtained. `told` is the number in the audit log. */
  readonly stolen: number;
  readonly told: number;
}

const LOST = [SIGNING, 'minted/es256'] as const;

export async function incident(): Promise<IncidentReport> {
  const instance = await startPublishingInstance();
  const issuer = `${instance.origin}/payments`;
  const trustAsUsual = trustInstance(instance.directory);
  const client = await workload(instance, 'payments');
  await issueSvid(instance, 'stolen', { spiffeId: PAYMENTS });
  const svid = {
    certificateFile: join(instance.directory, 'pki', 'stolen.crt'),
    keyFile: join(instance.directory, 'pki', 'stolen.key'),
    trustBundleFile: join(instance.directory, 'pki', 'ca.crt'),
  };
  const thief = await workload(instance, 'payments', { svid });
  const lastmile = (...args: readonly string[]): Promise<string> =>
    runLastmile([...args, '--instance', instance.directory, '--as', 'operator']);
  try {
    const loads = new Loads(client, issuer);
    const running = loads.run();
    const loot = await steal(thief, issuer, 'minted/es256');

    const alarm = performance.now();
    const steps: { what: string; atMs: number }[] = [];
    const done = (what: string): void => void steps.push({ what, atMs: performance.now() - alarm });
    const reason = ['--reason', 'incident 12'];
    const credential = fingerprint(instance, 'stolen');
    await lastmile('freeze', 'credential', credential, ...reason);
    const refused = await refusal(
      thief.sign({ key: SIGNING, algorithm: 'ES256', message: Buffer.from('x') }),
    );
    done(`the thief is refused: ${refused.reason}`);
    await lastmile('keys', 'compromise', ...LOST.map((key) => `${key}@1`), ...reason);
    done('the keys make nothing more, and others are in their place');
    done(`what the thief minted is ${await verdictOn(loot.jwt, issuer)} by a verifier`);
    const list = await lastmile('audit', 'list', '--credential', credential, '--limit', '1000', '--json');
    const { entries } = JSON.parse(list) as { entries: { entry: { performed: string } }[] };
    done('it is known what was made with the stolen SVID');
    await until('each load has run', () => loads.rows.every(({ requests }) => requests > 10));
    loads.end();
    await running;
    return {
      steps,
      rows: loads.rows,
      stolen: loot.made,
      told: entries.filter(({ entry }) => entry.performed === 'yes').length,
    };
  } finally {
    trustAsUsual();
    thief.close();
    client.close();
    await instance.stop();
  }
}

/** Returns `accepted` or `refused`, as a verifier that fetches the issuer's published keys decides. */
export function verdictOn(jwt: string, issuer: string): Promise<string> {
  return jwtVerify(jwt, createRemoteJWKSet(new URL(`${issuer}/jwks.json`))).then(
    () => 'accepted',
    (error: unknown) => (error instanceof errors.JWKSNoMatchingKey ? 'refused' : String(error)),
  );
}

/** Makes 20 signatures, and a JWT with `key`. */
export async function steal(
  thief: LastmileClient,
  iss: string,
  key: string,
): Promise<{ jwt: string; made: number }> {
  for (let count = 0; count < 20; count++)
    await thief.sign({ key: SIGNING, algorithm: 'ES256', message: Buffer.from(`${count}`) });
  const claims = { iss, aud: 'https://bank.example' };
  const { jwt } = await thief.signJwt({ key, claims, lifetimeSeconds: 3600 });
  return { jwt, made: 21 };
}
