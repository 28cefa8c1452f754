import { expect, test } from 'vitest';
import { AUDIENCE, FakeIssuer } from '../../../test/fakes/identity/issuers.ts';
import { connect } from '../client.ts';
import { fetchJwt } from './evidence.ts';

const JWT = new FakeIssuer('gitlab').mint();
const source = { from: 'command', kind: 'oidc' } as const;
const fetchWith = (command: string[], audience = AUDIENCE) =>
  fetchJwt(
    { ...source, audience, command },
    'THUMB',
    { env: { PATH: process.env['PATH'], JWT } },
    { deadlineAt: performance.now() + 60_000, signal: new AbortController().signal },
  );

test('reads a JWT from a command', async () => {
  expect(await fetchWith(['sh', '-c', 'echo "$JWT"'])).toMatchObject({
    kind: 'oidc',
    source: 'the command `sh`',
    content: Buffer.from(JWT),
  });
});

test("replaces {audience} in the command's arguments with the literal audience and the client key's thumbprint", async () => {
  const command = ['sh', '-c', 'echo "$@" >&2; exit 1', 'sh', '{audience}', '--audiences={audience}'];
  await expect(fetchWith(command, 'a$&;b')).rejects.toThrow(': a$&;b#THUMB --audiences=a$&;b#THUMB');
});

test("replaces {audience_urlencoded} in the command's arguments with the URL-encoded audience and key thumbprint", async () => {
  const command = ['sh', '-c', 'echo "$@" >&2; exit 1', 'sh', '--audiences={audience_urlencoded}'];
  await expect(fetchWith(command, 'https://a?b&c')).rejects.toThrow('=https%3A%2F%2Fa%3Fb%26c%23THUMB');
});

test.each([
  ['echo secret', 'the value is not a JWT in compact form'],
  ['echo "$JWT"; echo AccessDenied >&2; exit 3', 'it exited with 3: AccessDenied'],
  ['echo "debug: <a>$JWT</a>" >&2; exit 1', 'it exited with 1: debug: <a>[JWT]</a>'],
  ['yes "$JWT" 2>/dev/null', 'it printed more than 262144 bytes'],
])(
  'if the JWT-supplying command `%s` fails, the error reveals neither its standard output nor a JWT',
  async (script, why) => {
    await expect(fetchWith(['sh', '-c', script])).rejects.toMatchObject({
      reason: 'EVIDENCE_UNAVAILABLE',
      message: `no JWT from the command \`sh\`: ${why}`,
    });
  },
);

test.each([
  [{ command: ['true', '{audience}'] }, 'needs `audience`'],
  [{ command: ['true', '{audience}'], audience: 7 }, 'needs `audience`'],
  [{ command: ['true', '{audience_urlencoded}'] }, 'needs `audience`'],
  [{ command: 'true' }, '`command`: a list'],
  [{ command: ['true'], kind: 'jwt' }, '`kind`: oidc, nitro, sgx, tdx or snp'],
])('rejects the invalid evidence command settings %j before connecting', async (more, message) => {
  const options = {
    target: 'unused.invalid:1',
    brokerId: 'spiffe://example.org/lastmile/broker',
    selfSigned: { trustBundleFile: 'unused.pem' },
  };
  await expect(connect({ ...options, evidence: { ...source, ...more } as never })).rejects.toThrow(message);
});
