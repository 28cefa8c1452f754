/** Compares the CPU time of a signature under a hardware rule with that of one under a JWT-derived credential. */

import { createPrivateKey, createPublicKey } from 'node:crypto';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { codec } from '../../broker/proto/codec.ts';
import { evidenceBinding } from '../../broker/proto/hardware-evidence.ts';
import { keyThumbprint } from '../../broker/proto/key-signature.ts';
import { createNitro, nitroPcrs } from '../../test/fakes/identity/enclaves.ts';
import { attestationOf, FakeIssuer } from '../../test/fakes/identity/issuers.ts';
import { startInstance } from '../../test/fakes/instance/instance.ts';
import { operator, PAYMENTS } from '../../test/fakes/instance/instance-clients.ts';
import { editYaml } from '../../test/fakes/instance-config.ts';
import { brokerProcesses, cpuMs } from '../linux-processes.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { Connection, newHolder, perSecond } from './attesting.ts';

const ROUNDS = 48;
const WARM_UP_ROUNDS = 3;
const CALLS = 1000;
const pcr = (index: number): string => nitroPcrs().get(index)!.toString('hex');
/** Both rules limit the age of the evidence and compare two claims. */
const RULES = `
  - id: by-jwt
    workloads: ["spiffe://example.org/github/**"]
    keys: [bench/key]
    operations: [sign]
    evidence: { has: [oidc], max_age: 1h }
    when: 'claims.github.repository_id == "74" && claims.github.ref == "refs/heads/main"'
  - id: by-hardware
    workloads: ["${PAYMENTS}"]
    keys: [bench/key]
    operations: [sign]
    evidence: { has: [nitro], max_age: 1h }
    when: 'claims.enclaves.pcr0 == "${pcr(0)}" && claims.enclaves.pcr8 == "${pcr(8)}"'
`;
const request = codec<object, object>('lastmile.v1.SignRequest').encode({
  key: 'bench/key',
  algorithm: 'ES256',
  message: Buffer.from('a message'),
});

export async function hardwareRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const github = new FakeIssuer('github');
  const nitro = await createNitro();
  const instance = await startInstance({
    async prepare(directory) {
      await writeFile(join(directory, 'nitro.pem'), nitro.rootPem);
      const hardware = [{ name: 'enclaves', type: 'nitro', roots: 'nitro.pem' }];
      const attestation = { ...attestationOf(directory, [github]), credential_lifetime: '1h', hardware };
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestation));
      await appendFile(join(directory, 'policy.yaml'), RULES);
    },
  });
  stack.defer(async () => void (await instance.stop()));
  const admin = stack.use(await operator(instance));
  await admin.admin('CreateKey', { key: 'bench/key', purpose: 'sign', algorithms: ['ES256'] });

  const job = await newHolder(instance);
  const ofJob = stack.use(new Connection(instance.workloadsPort, job.secureContext));
  const jwtCredential = await ofJob.exchange(
    job.key,
    github.mint({ repository_id: '74', ref: 'refs/heads/main' }),
  );

  const pki = (name: string): Promise<Buffer> => readFile(join(instance.directory, 'pki', name));
  const svid = { cert: await pki('payments.crt'), key: await pki('payments.key'), ca: await pki('ca.crt') };
  const ofEnclave = stack.use(new Connection(instance.workloadsPort, createSecureContext(svid)));
  const hardwareCredential = await ofEnclave.attest(createPrivateKey(svid.key), 'nitro', (challenge) =>
    nitro.document(evidenceBinding(challenge, keyThumbprint(createPublicKey(svid.key)))),
  );

  const processes = brokerProcesses(instance.pid);
  const totalMs = (): number => processes.reduce((sum, { pid }) => sum + cpuMs(pid), 0);
  const micros = async (connection: Connection, credential: string): Promise<number> => {
    const before = totalMs();
    const metadata = { 'lastmile-credential': credential };
    await perSecond(CALLS, () => connection.call('/lastmile.v1.KeyUse/Sign', request, metadata));
    return (1000 * (totalMs() - before)) / CALLS;
  };
  const rounds: { jwt: number; hardware: number }[] = [];
  for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
    signal.throwIfAborted();
    // The order JWT, hardware, hardware, JWT cancels drift within a round.
    let jwt = await micros(ofJob, jwtCredential);
    const hardware =
      (await micros(ofEnclave, hardwareCredential)) + (await micros(ofEnclave, hardwareCredential));
    jwt += await micros(ofJob, jwtCredential);
    if (round >= 0) rounds.push({ jwt: jwt / 2, hardware: hardware / 2 });
  }
  return [
    { measure: 'hardware_rule_cpu_us', value: median(rounds.map(({ hardware }) => hardware)), unit: 'µs' },
    {
      measure: 'hardware_rule_cpu_vs_jwt',
      value: median(rounds.map(({ hardware, jwt }) => hardware / jwt)),
      unit: 'ratio',
    },
  ];
}
