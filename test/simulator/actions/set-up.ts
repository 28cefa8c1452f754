/** Builds the deployment that every run starts with. */

import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { sleep } from '../deployment/virtual-time.ts';
import { KEYS, POOL } from '../model/terms.ts';
import { SETTLE_MS, type World } from '../world.ts';
import { changePolicy } from './access.ts';
import { addMember } from './members.ts';

const FIRST_COMMANDS = [
  'config reload',
  'keys create lastmile/log --purpose sign --algorithm Ed25519 --token a',
  ...[KEYS.data, KEYS.vault].map((key) => `keys create ${key} --purpose encrypt --algorithm A256GCM`),
  `keys create ${KEYS.mac} --purpose mac --algorithm HS256`,
  ...[KEYS.code, KEYS.jwt, KEYS.ca, KEYS.shop, KEYS.stamp].map(
    (key) => `keys create ${key} --purpose sign --algorithm ES256`,
  ),
  `keys pool fill ${POOL} --algorithm ES256 --size 3`,
];

export async function setUp(world: World, brokers: number): Promise<void> {
  const host = world.deployment.buildHost(world.revisePolicy({}).text);
  world.setHosts([host]);
  const refusal = await world.start(host);
  if (refusal !== undefined) throw refusal;
  host.dataId = readFileSync(host.path('data/state/data-id'), 'utf8').trim();
  host.writeConfiguration();
  for (const line of FIRST_COMMANDS) {
    const { code, printed } = await world.command(host, line);
    if (code !== 0) throw new Error(`${line}: ${printed}`);
  }
  const fields = { profile: 'root', publicKey: { subject: [{ type: 'CN', value: 'ca' }] } };
  const { response } = await world.request(host, {
    workload: 'app',
    operation: 'sign-certificate',
    key: KEYS.ca,
    fields,
  });
  const issuer = new X509Certificate(response.certificate).toString();
  if (!(await changePolicy(world, host, { issuer })))
    throw new Error("the policy with the CA's certificate is refused");
  world.savedPolicy = readFileSync(host.path('policy.yaml'), 'utf8');
  while (world.deployment.hosts.length < brokers) {
    if (!(await addMember(world, host))) throw new Error('a member cannot be added');
  }
  await sleep(SETTLE_MS);
}
