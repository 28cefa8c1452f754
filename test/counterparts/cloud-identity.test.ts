import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { appendFile, chmod, cp, mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { SignJWT } from 'jose';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse, stringify } from 'yaml';
import { connect } from '../../broker/client/client.ts';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { built, counterpart, HERE, must, PYTHON, put, ROOT } from './support.ts';

const REQUIREMENTS = join(HERE, 'aws/requirements.txt');
const GOOGLE = { iss: 'https://accounts.google.com', sub: '107517467455664443765' };
const KEYS = {
  RS256: generateKeyPairSync('rsa', { modulusLength: 2048 }),
  ES384: generateKeyPairSync('ec', { namedCurve: 'P-384' }),
};
const mint = (claims: object, alg: keyof typeof KEYS = 'RS256', lifetime = '5m') =>
  new SignJWT({ jti: randomUUID(), ...claims })
    .setProtectedHeader({ alg, kid: alg, typ: 'JWT' })
    .setIssuedAt()
    .setExpirationTime(lifetime)
    .sign(KEYS[alg].privateKey);

counterpart(
  'workload authentication with AWS and Google identities, using the AWS CLI and a mock token service',
  [PYTHON],
  () => {
    const algorithms: string[] = [];
    const sts = createServer(async (request, response) => {
      const aud = new URL(request.url!, url).searchParams.get('audience');
      if (aud !== null) return void response.end(await mint({ ...GOOGLE, aud }));
      const form = new URLSearchParams(await text(request));
      if (form.get('Action') !== 'GetWebIdentityToken') return void response.writeHead(400).end();
      const alg = form.get('SigningAlgorithm') as keyof typeof KEYS;
      algorithms.push(alg);
      const claims = {
        iss: 'https://ISSUER_ID.tokens.sts.global.api.aws',
        sub: 'arn:aws:iam::123456789012:role/Signer',
        aud: form.get('Audience.member.1'),
        'https://sts.amazonaws.com/': { org_id: 'o-example', request_tags: { team: 'chosen-by-caller' } },
      };
      response.end(`<GetWebIdentityTokenResponse><GetWebIdentityTokenResult>
      <WebIdentityToken>${await mint(claims, alg)}</WebIdentityToken>
      </GetWebIdentityTokenResult></GetWebIdentityTokenResponse>`);
    });
    let cwd: string;
    let url: string;
    let instance: RunningInstance;
    let guide: Guide;
    let profile: { target: string; brokerId: string };

    beforeAll(async () => {
      const place = await built('aws-cli', [REQUIREMENTS], async (directory) => {
        await must('python3', ['-m', 'venv', directory]);
        const pip = ['-m', 'pip', 'install', '--quiet', '--no-compile', '--only-binary=:all:'];
        await must(join(directory, 'bin/python'), [...pip, '-r', REQUIREMENTS]);
        // Compiles the modules that it needs, so that no attestation waits for that.
        await must(join(directory, 'bin/python'), ['-c', 'import awscli.clidriver, awscli.handlers']);
      });
      await once(sts.listen(0, '127.0.0.1'), 'listening');
      url = `http://127.0.0.1:${(sts.address() as AddressInfo).port}`;
      cwd = await mkdtemp(join(tmpdir(), 'lastmile-cloud-'));
      await put(join(cwd, 'empty'), '');
      await put(join(cwd, 'order.txt'), 'order');
      await put(
        join(cwd, 'cloud/aws'),
        `#!/bin/sh
exec /usr/bin/env -i HOME='${cwd}' AWS_EC2_METADATA_DISABLED=true AWS_DEFAULT_REGION=us-east-1 \\
  AWS_CONFIG_FILE='${cwd}/empty' AWS_SHARED_CREDENTIALS_FILE='${cwd}/empty' AWS_ACCESS_KEY_ID=dummy AWS_SECRET_ACCESS_KEY=dummy \\
  '${place}/bin/python' -m awscli --endpoint-url ${url} "$@"\n`,
      );
      await chmod(join(cwd, 'cloud/aws'), 0o755);
      // The audience is the mock's URL too, because the AWS CLI downloads an argument that is a URL.
      const fill = { OBJECT_ID: 'OBJECT-ID', 'https://lastmile.example.org': url, '["aws"': '["./aws"' };
      const env = { PATH: pathWithAgent(), PYTHONPATH: join(ROOT, 'deploy/examples/python') };
      guide = new Guide('docs/guides/cloud-identity.md', { cwd, env, fill });
      instance = await startInstance({
        async prepare(directory) {
          const keys = Object.entries(KEYS).map(([kid, { publicKey }]) => ({
            ...publicKey.export({ format: 'jwk' }),
            kid,
          }));
          await put(join(directory, 'cloud.jwks'), JSON.stringify({ keys }));
          const settings = parse(guide.take('1.'));
          for (const issuer of settings.attestation.issuers) issuer.jwks_file = 'cloud.jwks';
          await appendFile(join(directory, 'lastmile.yaml'), stringify(settings));
          await appendFile(join(directory, 'policy.yaml'), `${guide.take('2.')}\n`);
          await cp(join(directory, 'pki/ca.crt'), join(cwd, 'cloud/bundle.pem'));
        },
      });
      const json = guide.take('3.', { '10.0.0.7:7443': `127.0.0.1:${instance.workloadsPort}` });
      await put(join(cwd, 'cloud/client/signer.json'), json);
      await put(join(cwd, 'cloud/client/rsa.json'), json.replace('ES384', 'RS256'));
      profile = JSON.parse(json);
    });
    afterAll(async () => {
      sts.close();
      await instance?.stop();
      await rm(cwd, { recursive: true });
    });

    test('the CLI authenticates with a key-bound ES384 JWT from AWS, and the audit entry has the IAM role but no request tags', async () => {
      await guide.next('3.');
      expect(algorithms.at(-1)).toBe('ES384');
      const { printed } = await guide.run(
        `lastmile audit query --key payments/jwt --json --instance ${instance.directory}`,
      );
      expect(printed).toContain('spiffe://example.org/aws/123456789012/Signer');
      expect(printed).toContain('o-example');
      expect(printed).not.toContain('chosen-by-caller');
    });

    test('the agent authenticates with a key-bound RS256 JWT from AWS and gets a signature', async () => {
      const script = 'from lastmile_transit import Client; print(Client().sign("payments/jwt", b"order"))';
      expect(
        await guide.run(
          `lastmile-agent exec --only transit --instance cloud --as rsa --timeout 60s -- python3 -Bc '${script}'`,
        ),
      ).toEqual({ code: 0, printed: expect.stringContaining('version=1') });
      expect(algorithms.at(-1)).toBe('RS256');
    });

    test('the SDK signs only as the required Google account, and only with a key-bound JWT', async () => {
      const google = { ...GOOGLE, aud: url };
      const sign = async (evidence: Parameters<typeof connect>[0]['evidence']) => {
        const selfSigned = { trustBundleFile: join(cwd, 'cloud/bundle.pem') };
        const { target, brokerId } = profile;
        await using client = await connect({ target, brokerId, selfSigned, evidence, deadlineMs: 60_000 });
        return await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('order') });
      };
      const get = ({ keyThumbprint }: { keyThumbprint: string }) =>
        mint({ ...google, aud: `${url}#${keyThumbprint}` });
      expect(await sign({ from: 'callback', get })).toMatchObject({ version: 1 });
      const asBearer = async (claims: object) =>
        sign({ from: 'command', kind: 'oidc', command: ['echo', await mint(claims)] });
      await expect(asBearer(google)).rejects.toMatchObject({ code: 'PERMISSION_DENIED' });
      await expect(asBearer({ ...google, sub: '1' })).rejects.toMatchObject({ reason: 'EVIDENCE_UNTRUSTED' });
    });

    test("the guide's gcloud command yields a key-bound JWT even if the audience is copied unescaped into a URL", async () => {
      await put(
        join(cwd, 'cloud/mock-gcloud.mjs'),
        `const audience = process.argv.at(-1).replace('--audiences=', '');
console.log(await (await fetch('${url}/identity?audience=' + audience)).text());`,
      );
      const [, ...args] = JSON.parse(guide.take('Google Cloud'));
      const command = [process.execPath, join(cwd, 'cloud/mock-gcloud.mjs'), ...args];
      const evidence = { from: 'command', kind: 'oidc', audience: url, command };
      await put(join(cwd, 'cloud/client/google.json'), JSON.stringify({ ...profile, evidence }));
      expect(
        await guide.run(
          'lastmile sign payments/jwt order.txt --json --instance cloud --as google --timeout 60',
        ),
      ).toMatchObject({ code: 0 });
    });

    test('a reused Azure JWT requires a persistent client key file, and is rejected as a replay with a different key', async () => {
      const claims = {
        iss: 'https://login.microsoftonline.com/TENANT_ID/v2.0',
        aud: 'APPLICATION_ID',
        sub: 'a',
        oid: 'OBJECT-ID',
      };
      const evidence = {
        from: 'command',
        kind: 'oidc',
        command: ['echo', await mint(claims, 'RS256', '1445m')],
      };
      const sign = async (key?: string) => {
        await put(join(cwd, 'cloud/client/azure.json'), JSON.stringify({ ...profile, evidence, key }));
        return guide.run(
          `lastmile sign payments/jwt order.txt --json --instance cloud --as azure --timeout 60`,
        );
      };
      expect((await sign()).printed).toContain('key: is missing');
      expect(await sign('signer.key')).toMatchObject({ code: 0 });
      expect(await sign('signer.key')).toMatchObject({ code: 0 });
      expect((await sign('other.key')).printed).toContain('EVIDENCE_REPLAYED');
    });
  },
);
