/**
 * Tests an issuer with a JWKS URL on a running broker: addition, key rotation, an outage during an upgrade, and
 * removal.
 */

import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { expect, test } from 'vitest';
import { Connection, GET_IDENTITY, newHolder } from '../../../bench/identity/attesting.ts';
import { AUDIENCE, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { entries, issueSvid, operator, status } from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';

test('the broker trusts a newly configured OIDC issuer through a key rotation and a JWKS outage, until the issuer is removed', async () => {
  await using stack = new AsyncDisposableStack();
  const prepare = async (directory: string) =>
    void (await editYaml({ directory }, (yaml) =>
      yaml.set('attestation', { audience: AUDIENCE, self_signed: true }),
    ));
  const instance = stack.adopt(
    await startInstance({ prepare }),
    async (running) => void (await running.stop()),
  );
  const admin = stack.use(await operator(instance));
  const verifiers = async () => (await status(admin)).processes.filter(({ role }) => role === 'verifier');
  const [old, next] = [new FakeIssuer('github'), new FakeIssuer('github')];
  let served: string | undefined = old.jwks;
  const tls = await issueSvid(instance, 'web', {
    spiffeId: 'spiffe://example.org/web',
    ipAddresses: ['127.0.0.1'],
  });
  const server = stack.use(
    createServer({ cert: tls.certificatePem, key: tls.keyPem }, (_, response) =>
      response.writeHead(served ? 200 : 503).end(served),
    ),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const source = {
    jwks_file: undefined,
    jwks_url: `https://127.0.0.1:${(server.address() as AddressInfo).port}/`,
  };
  const configure = async (...issuers: object[]) => {
    await editYaml(instance, (yaml) => yaml.setIn(['attestation', 'issuers'], issuers));
    await reload(admin);
  };
  const { key, secureContext } = await newHolder(instance);
  const attest = async (issuer: FakeIssuer) => {
    using connection = new Connection(instance.workloadsPort, secureContext);
    return await connection.exchange(key, issuer.mint());
  };
  const show = async (credential: string) => {
    using connection = new Connection(instance.workloadsPort, secureContext);
    return String(await connection.call(GET_IDENTITY, undefined, { 'lastmile-credential': credential }));
  };

  await expect(configure(old.settings(source))).rejects.toThrow(/issuers\[github\]: .*certificate.*jwks_ca/);
  expect(await verifiers()).toEqual([]);
  await configure(old.settings({ ...source, jwks_ca: 'pki/ca.crt' }));
  const first = await attest(old);
  expect(await verifiers()).toMatchObject([{ state: 'ready' }]);

  served = next.jwks;
  const second = await attest(next);
  await expect(show(first)).rejects.toThrow(/issuer/);
  const changes = (await entries(admin, {})).filter(({ operation }) => operation === 'renew-issuer-keys');
  expect(changes).toMatchObject([next, old].map(({ jwk }) => ({ detail: { kids: [jwk.kid] } })));

  served = undefined;
  expect(await lastmile(instance, ['upgrade', '--reason', 'a test'])).toMatchObject({ code: 0 });
  for (const credential of [second, await attest(next)])
    expect(await show(credential)).toContain(next.spiffeId);
  await expect(show(first)).rejects.toThrow(/issuer/);
  expect((await status(admin)).warnings).toContainEqual(
    expect.stringMatching(/github.*cached keys stay.*503/),
  );

  await configure();
  await expect(show(second)).rejects.toThrow(/issuer/);
  expect(await verifiers()).toEqual([]);
});
