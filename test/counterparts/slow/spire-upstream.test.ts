/** Runs docs/integrations/spire.md against a real SPIRE server and a real broker. */

import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { startInstance } from '../../fakes/instance/instance.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { Daemon } from '../../with-tools/modules/daemon.ts';
import { createSpireRoot } from '../spire-root.ts';
import { counterpart, GCC, GO, HERE } from '../support.ts';
import { buildSpire } from './spire.ts';

counterpart('Lastmile as the upstream CA of a real SPIRE server', [GO, GCC], () => {
  let programs: string;
  beforeAll(async () => {
    programs = await buildSpire();
  });

  test("chains SVIDs to the HSM's root across a CA rotation, a restart and a root replacement", async () => {
    const instance = await startInstance();
    onTestFinished(() => instance.stop());
    const { guide, cwd, env, read, sh, addIssuer } = await createSpireRoot(instance, programs);
    const configuration = readFileSync(join(HERE, 'spire/server.conf'), 'utf8')
      .replace('SERVER_PORT', String(await freePort()))
      .replace('example.org', 'prod.example.org')
      .replace(/^.*_ttl = .*\n/gm, '')
      .replace(
        /KeyManager .*/,
        `KeyManager "disk" { plugin_data { keys_path = "keys.json" } }\n${guide.take('3.')}`,
      );
    writeFileSync(join(cwd, 'server.conf'), configuration);
    const socket = `-socketPath ${cwd}/server.sock`;
    const server = (words) => sh(`spire-server ${words} ${socket}`);
    const command = guide.take('3.');
    const start = async (root) => {
      const isReady = async () =>
        (await guide.run(`test -S server.sock && spire-server healthcheck ${socket}`)).code === 0;
      const daemon = await Daemon.start('sh', ['-c', `exec ${command.replace('root-1', root)}`], {
        cwd,
        env,
        isReady,
      });
      onTestFinished(() => daemon.stop());
      return daemon;
    };
    const prepare = async () => /Authority ID: (\S+)/.exec(await server('localauthority x509 prepare'))[1];
    const activate = (id) => server(`localauthority x509 activate -authorityID ${id}`);
    /** Returns the serial number of a new SVID's intermediate CA. */
    const mintUnder = async (root) => {
      await server('x509 mint -spiffeID spiffe://prod.example.org/test -write .');
      await sh(`openssl verify -CAfile certs/${root}.pem -untrusted svid.pem svid.pem`);
      return new X509Certificate(read('svid.pem').split(/(?=-----BEGIN)/)[1]).serialNumber;
    };

    const first = await start('root-1');
    await guide.next('4.', { '-write .': `-write . ${socket}` });
    expect(await server('bundle show')).toBe(read('certs/root-1.pem'));
    const serials = [await mintUnder('root-1')];
    await activate(await prepare());
    serials.push(await mintUnder('root-1'));

    await guide.next('Replace');
    await addIssuer('certs/root-2.pem');
    await first.stop();
    await start('root-2');
    const next = await prepare();
    expect(await server('bundle show')).toBe(read('certs/root-1.pem') + read('certs/root-2.pem'));
    expect(await mintUnder('root-1'), 'the CA from before the restart').toBe(serials[1]);
    await activate(next);
    serials.push(await mintUnder('root-2'));

    const identifier = await sh(
      'openssl x509 -in certs/root-1.pem -noout -ext subjectKeyIdentifier | tail -1',
    );
    for (const step of ['taint', 'revoke'])
      await server(`upstreamauthority ${step} -subjectKeyID ${identifier.replace(/\W/g, '').toLowerCase()}`);
    expect(await server('bundle show')).toBe(read('certs/root-2.pem'));

    expect(new Set(serials).size).toBe(3);
    const listed = (await sh('lastmile certificates list --since 1h --json')).toUpperCase();
    for (const serial of serials) expect(listed).toContain(serial);
    expect(guide.left()).toEqual([]);
  }, 600_000);
});
