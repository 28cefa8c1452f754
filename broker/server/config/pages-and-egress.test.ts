import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { ConfigError, type LastmileConfig, loadBackupConfig, loadConfig, parseConfig } from './config.ts';

const BASE = `${SMALLEST_CONFIG}tokens:
  - { name: first, module: /usr/lib/softhsm/libsofthsm2.so, label: first, pin: { file: pin } }
`;
const PAGES = `listen:
  pages: { name: approvals.example.org, certificate: pages.pem, key: pages.key }
`;
const WEBHOOK = `courier:
  destinations:
    - name: chat
      webhook: { url: "https://chat.example.org/hook", secret: { file: secret } }
`;

const parsed = (text: string): LastmileConfig =>
  parseConfig(new TextEncoder().encode(text), { file: '/etc/lastmile/lastmile.yaml' });

function refusals(act: () => unknown): string {
  try {
    act();
  } catch (error) {
    if (error instanceof ConfigError) return error.message.replace(/^.*lastmile\.yaml:/gm, '');
    throw error;
  }
  return '';
}

function refused(text: string, line: string | RegExp, by: string | ((found: string) => string)): string {
  const changed = text.replace(line, typeof by === 'string' ? () => by : by);
  expect(changed).not.toBe(text);
  return refusals(() => parsed(changed));
}

describe('the HTTPS listener for approval web pages', () => {
  it('defaults to off, and to loopback when enabled', () => {
    expect(parsed(BASE).listen.pages).toBeUndefined();
    expect(parsed(BASE + PAGES).listen.pages).toEqual({
      address: { host: '127.0.0.1', port: 7445 },
      name: 'approvals.example.org',
      publicPort: undefined,
      certificate: '/etc/lastmile/pages.pem',
      key: '/etc/lastmile/pages.key',
    });
  });

  it('rejects an upper-case hostname and a port conflict', () => {
    expect(refused(BASE + PAGES, 'approvals.example.org', '"Approvals.example.org"')).toContain('lower case');
    expect(refused(BASE + PAGES, 'pages: {', 'pages: { address: "127.0.0.1:7444",')).toContain(
      'port 7444 is taken by `listen.control`',
    );
  });

  it('requires loopback in development', () => {
    const message = refused(BASE + PAGES, 'pages: {', 'pages: { address: "0.0.0.0:7445",');
    expect(message).toMatch(/^13:21: .*loopback only/);
  });
});

describe('notification destinations', () => {
  it('has no destinations by default, and fills in defaults for webhooks and hooks', () => {
    expect(parsed(BASE).courier).toBeUndefined();
    expect(parsed(BASE + WEBHOOK).courier).toEqual({
      giveUpAfterMs: 86_400_000,
      destinations: [
        {
          kind: 'webhook',
          name: 'chat',
          events: expect.arrayContaining(['approval.opened', 'emergency.used']),
          url: 'https://chat.example.org/hook',
          secretFile: '/etc/lastmile/secret',
          timeoutMs: 10_000,
        },
      ],
    });
    const hook = WEBHOOK.replace(/webhook:.*/, 'hook: [/usr/local/bin/page, --to, treasury]');
    expect(parsed(BASE + hook).courier?.destinations).toMatchObject([
      { kind: 'hook', command: ['/usr/local/bin/page', '--to', 'treasury'] },
    ]);
  });

  it.each<[string, string | RegExp, string, string]>([
    ['plain http', 'https:', 'http:', 'must begin with https://'],
    ['another scheme', 'https:', 'file:', 'must begin with https://'],
    ['a password in the address', '//chat', '//user:pw@chat', 'must not contain a user or password'],
    ['a fragment', '/hook"', '/hook#x"', 'fragment'],
    ['an invalid URL', '"https://chat.example.org/hook"', 'chat', 'is not a URL'],
    ['an inline secret', '{ file: secret }', 'whsec_abc', 'secret'],
    ['two secret sources', '{ file: secret }', '{ file: a, credential: b }', 'exactly one of'],
    ['a hook without an absolute path', /webhook:.*/, 'hook: [page]', 'must be an absolute path'],
    ['a hook path that looks like a variable assignment', /webhook:.*/, 'hook: [/opt/a=b]', 'without `=`'],
    ['neither webhook nor hook', /webhook:.*/, 'timeout: 5s', 'exactly one of `chat`, `webhook` and `hook`'],
    ['an unknown event', 'webhook:', 'events: [approval.openned]\n      webhook:', 'approval.opened'],
    ['an empty event list', 'webhook:', 'events: []\n      webhook:', 'events'],
  ])('rejects a destination with %s', (_what, line, by, message) => {
    expect(refused(BASE + WEBHOOK, line, by)).toContain(message);
  });

  it('allows plain HTTP to loopback only in development', () => {
    expect(
      parsed(BASE + WEBHOOK.replace('https://chat.example.org', 'http://127.0.0.1:8080')).courier,
    ).toBeDefined();
    expect(
      refused(BASE + WEBHOOK, /profile: development|https:..chat.example.org/g, (found) =>
        found.startsWith('profile') ? 'profile: production' : 'http://127.0.0.1:8080',
      ),
    ).toContain('must begin with https://');
  });

  it('accepts a chat channel restricted to certain groups', () => {
    const chat = 'groups: [release]\n      chat: { format: teams, url: { file: teams.url } }';
    expect(parsed(BASE + WEBHOOK.replace(/webhook:.*/, chat)).courier.destinations).toMatchObject([
      { kind: 'chat', format: 'teams', groups: ['release'], secretFile: '/etc/lastmile/teams.url' },
    ]);
  });

  it.each(['"https://a.example/s3cret"', '{ file: "https://a.example/s3cret" }', '{}'])(
    'rejects the chat URL setting %s, which names no secret file, without leaking it in the error',
    (url) => {
      const message = refused(BASE + WEBHOOK, /webhook:.*/, `chat: { format: slack, url: ${url} }`);
      expect(message).toContain('file');
      expect(message).not.toContain('s3cret');
    },
  );

  it('does not leak a secret URL in the error if `chat` is set to the URL itself', () => {
    expect(refused(BASE + WEBHOOK, /webhook:.*/, 'chat: https://a.example/s3cret')).toContain('is a URL (');
  });

  it('rejects duplicate destination names', () => {
    const twice = `${WEBHOOK}    - { name: chat, hook: [/bin/true] }\n`;
    expect(refusals(() => parsed(BASE + twice))).toContain('another destination is named');
  });
});

describe('checks on referenced files', () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'lastmile-config-'));
    mkdirSync(join(directory, 'state'));
    for (const file of ['bundle.pem', 'broker.pem', 'policy.yaml', 'pages.pem'])
      writeFileSync(join(directory, file), '');
    for (const file of ['broker.key', 'pin', 'pages.key', 'secret'])
      writeFileSync(join(directory, file), '', { mode: 0o600 });
    writeFileSync(join(directory, 'lastmile.yaml'), BASE + PAGES + WEBHOOK);
  });
  afterEach(() => rmSync(directory, { recursive: true }));
  const load = (): string => refusals(() => loadConfig(join(directory, 'lastmile.yaml')));

  it('accepts secrets that only their owner can read', () => {
    expect(load()).toBe('');
  });

  it.each([
    ['pages.key', 'chmod 600'],
    ['secret', 'chmod 600'],
  ])('rejects a world-readable %s', (file, advice) => {
    chmodSync(join(directory, file), 0o644);
    expect(load()).toContain(advice);
  });

  it.each(['pages.pem', 'pages.key', 'secret'])('rejects a missing %s', (file) => {
    rmSync(join(directory, file));
    // A bare word may be the secret itself.
    expect(load()).toContain(
      file === 'secret' ? 'secret.file` names no file' : `there is no file ${join(directory, file)}`,
    );
  });

  it.each(['file: secrets/chat', 'credential: chat'])(
    'lets a backup run although its unit hides `%s`',
    (secret) => {
      const file = join(directory, 'lastmile.yaml');
      writeFileSync(file, BASE + PAGES + WEBHOOK.replace('file: secret', secret));
      expect(load()).toContain('there is no file');
      expect(refusals(() => loadBackupConfig(file))).toBe('');
      rmSync(join(directory, 'pages.pem'));
      expect(refusals(() => loadBackupConfig(file))).toContain('there is no file');
    },
  );

  it('rejects a group-writable hook program', () => {
    const program = join(directory, 'hook');
    writeFileSync(program, '#!/bin/sh\n');
    writeFileSync(
      join(directory, 'lastmile.yaml'),
      BASE + WEBHOOK.replace(/webhook:.*/, `hook: [${program}]`),
    );
    chmodSync(program, 0o755);
    expect(load()).toBe('');
    chmodSync(program, 0o775);
    expect(load()).toContain('can be changed by others');
  });
});
