import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { loadPolicy } from '../../../../policy/load/load.ts';
import { parseConfig } from '../../../server/config/config.ts';
import type { ProductionOptions } from './production-configuration.ts';
import { createProductionConfiguration } from './production-configuration.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-production-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

const init = (options: Partial<ProductionOptions> = {}) =>
  createProductionConfiguration({
    platform: undefined,
    directory,
    administrator: 'spiffe://example.org/human/alice',
    brokerId: undefined,
    certificate: undefined,
    key: undefined,
    trustBundle: undefined,
    host: '0.0.0.0',
    workloadsPort: 7443,
    controlPort: 7444,
    data: '/var/lib/lastmile',
    module: '/opt/hsm/lib.so',
    profile: 'generic',
    label: 'payments',
    serial: undefined,
    pinFile: undefined,
    environment: {},
    ...options,
  });
const make = async (options?: Partial<ProductionOptions>): Promise<string> => (await init(options)).steps;
const read = (name: string): Buffer => readFileSync(join(directory, name));
const config = () => parseConfig(read('lastmile.yaml'), { file: join(directory, 'lastmile.yaml') });

describe('createProductionConfiguration', () => {
  test('writes a complete configuration whose PIN credential matches the systemd unit', async () => {
    const steps = await make();
    expect(config()).toMatchObject({
      profile: 'production',
      trustDomain: 'example.org',
      administrators: ['spiffe://example.org/human/alice'],
      state: '/var/lib/lastmile/state',
      broker: { certificate: join(directory, 'svid/svid.pem') },
      tokens: [{ label: 'payments', pin: { kind: 'credential', name: 'token-a' } }],
    });
    expect(
      readFileSync(new URL('../../../../deploy/systemd/lastmile.service', import.meta.url), 'utf8'),
    ).toContain('LoadCredentialEncrypted=token-a:');
    expect(steps).toContain(`systemd-creds encrypt PIN-FILE ${join(directory, 'credentials/token-a')}`);
    expect(JSON.parse(read('client/operator.json').toString())).toMatchObject({
      target: '127.0.0.1:7443',
      trustBundle: 'svid/svid_bundle.pem',
      certificate: 'client/operator.pem',
      key: 'client/operator_key.pem',
    });
  });

  test('pins a local data directory, and does not create it again once it is missing', async () => {
    const local = { data: join(directory, 'data'), isDataLocal: true };
    await make(local);
    expect(config().dataId).toBe(read('data/state/data-id').toString().trim());
    rmSync(local.data, { recursive: true });
    await make(local);
    expect(readdirSync(directory)).not.toContain('data');
  });

  test('pins nothing if it cannot create the data directory', async () => {
    writeFileSync(join(directory, 'data'), '');
    await make({ data: join(directory, 'data'), isDataLocal: true });
    expect(config().dataId).toBeUndefined();
  });

  test.each(['policy.yaml', 'its example without the #'])('generates a valid policy: %s', async (which) => {
    await make();
    const text = read('policy.yaml').toString();
    const [head = '', example = ''] = text.split(/(?=^# rules:$)/m);
    const taken = which === 'policy.yaml' ? text : `${head}${example.replaceAll(/^# /gm, '')}`;
    const loaded = loadPolicy(Buffer.from(taken), { file: 'policy.yaml', trustDomain: 'example.org' });
    expect(loaded.issues).toEqual([]);
  });

  test('preserves option values with YAML special characters', async () => {
    const label = `it's "a: b" # {c}`;
    await make({ label, host: '::', environment: { CONF: 'a: b' }, pinFile: '/run/pin' });
    expect(config()).toMatchObject({
      listen: { workloads: { host: '::', port: 7443 } },
      tokens: [{ label, environment: { CONF: 'a: b' }, pin: { kind: 'file', path: '/run/pin' } }],
    });
  });

  test.each<[string, Partial<ProductionOptions>, RegExp]>([
    ['a module that must not hold production keys', { profile: 'nss' }, /refused in production/],
    ['an invalid administrator ID', { administrator: 'alice' }, /must be a SPIFFE ID/],
    ['a trust domain as administrator', { administrator: 'spiffe://example.org' }, /must be a SPIFFE ID/],
    [
      'a broker ID equal to the administrator',
      { brokerId: 'spiffe://example.org/human/alice' },
      /differs from the administrator/,
    ],
    [
      'an administrator equal to the default broker ID',
      { administrator: 'spiffe://example.org/lastmile/broker' },
      /differs from the administrator/,
    ],
    ['a broker of another trust domain', { brokerId: 'spiffe://example.com/broker' }, /ID in example\.org/],
    ['a broker ID with a line break', { brokerId: 'spiffe://example.org/b\n#' }, /ID in example\.org/],
    ['an invalid group name', { groups: ['a b'] }, /name of a group/],
    ['an invalid listen address', { host: 'everywhere' }, /IP address/],
    ['a variable that loads code', { environment: { LD_PRELOAD: '/x' } }, /can load code/],
  ])('rejects %s and writes nothing', async (_what, options, why) => {
    await expect(make(options)).rejects.toThrow(why);
    expect(readdirSync(directory)).toEqual([]);
  });

  test.each(['lastmile.yaml', 'policy.yaml'])('writes nothing if %s already exists', async (name) => {
    writeFileSync(join(directory, name), 'mine');
    await expect(make()).rejects.toMatchObject({ reason: 'NAME_TAKEN' });
    expect(read(name).toString()).toBe('mine');
    expect(readdirSync(directory)).toEqual([name]);
  });
});

test.each([
  ['generic', 'Ed25519'],
  ['cloudhsm', 'ES256'],
  ['yubihsm', 'ES256'],
])(
  'the printed command to create the audit log key uses an algorithm that the HSM profile %s supports',
  async (profile, algorithm) => {
    expect(await make({ profile })).toContain(`lastmile/log --purpose sign --algorithm ${algorithm} `);
  },
);

test('writes the token settings that doctor recommends', async () => {
  const overrides = '{"lacks":["Ed25519"],"key_wrap":{"wraps":[]}}';
  const steps = await make({ overrides, sessions: 3, identity: '007', moduleDirectory: '/opt/hsm' });
  expect(config().tokens[0]).toMatchObject({
    overrides: { lacks: ['Ed25519'], keyWrap: { wraps: [] } },
    sessions: 3,
    identity: '007',
    directory: '/opt/hsm',
  });
  expect(steps).toContain('create lastmile/log --purpose sign --algorithm ES256 ');
});

test.each([
  ['ES256', 'create lastmile/log --purpose sign --algorithm ES256 '],
  ['none', 'import lastmile/log '],
] as const)(
  'prints the command to create or import the audit log signing key when the log key option is %s',
  async (logKey, command) => {
    expect(await make({ logKey })).toContain(command);
  },
);

test.each([
  ['{ lacks: [', '--overrides'],
  ['{ lack: [] }', '`lacks`'],
  ['{ custody: hardware }', 'cannot be overridden'],
])('rejects the invalid HSM profile overrides %s and writes no files', async (overrides, message) => {
  await expect(make({ overrides })).rejects.toThrow(message);
  expect(readdirSync(directory)).toEqual([]);
});

describe('the groups, environment variables and directories that an HSM profile requires', () => {
  const KEYS = '/opt/nfast/kmdata/local';

  test('adds them to the token configuration, with explicit options taking precedence', async () => {
    const steps = await make({
      profile: 'nshield',
      platform: { name: 'container', image: 'hsm', metricsPort: 9500 },
      groups: ['extra'],
      environment: { CKNFAST_LOADSHARING: '0' },
    });
    expect(config().tokens[0]).toMatchObject({
      groups: ['extra', 'nfast'],
      environment: { CKNFAST_ASSUME_SINGLE_PROCESS: '0', CKNFAST_LOADSHARING: '0' },
    });
    expect(read('run-container.sh').toString()).toContain(`--mount type=bind,source=${KEYS},target=${KEYS}`);
    expect(steps).toContain(`${KEYS}. That directory holds the keys`);
  });

  test('`init` names a Unix group that this host lacks in a lastmile.yaml comment instead of configuring it', async () => {
    await make({ profile: 'luna' });
    expect(config().tokens[0]?.groups).toEqual([]);
    expect(read('lastmile.yaml').toString()).toContain('# Add hsmusers to `groups`');
  });

  test('mounts the key directory on the pod’s persistent volume', async () => {
    await make({ profile: 'nshield', platform: { name: 'kubernetes', image: 'hsm', hsms: [] } });
    expect(parse(read('kustomization.yaml').toString()).patchesStrategicMerge).toEqual(['hsm-volumes.yaml']);
    expect(parse(read('hsm-volumes.yaml').toString()).spec.template.spec.containers).toEqual([
      { name: 'lastmile', volumeMounts: [{ name: 'data', mountPath: KEYS, subPath: 'hsm-0' }] },
    ]);
  });
});

describe('platform-specific configuration', () => {
  const container = { name: 'container', image: 'lastmile-hsm:1', metricsPort: 9500 } as const;
  const kubernetes = { name: 'kubernetes', image: 'lastmile-hsm:1', hsms: [] } as const;

  test('a container uses the image’s ports and mounts only the host directories it needs', async () => {
    await make({
      platform: container,
      host: '::',
      controlPort: 8444,
      key: '/run/svid/key.pem',
      data: '/srv/data',
    });
    expect(config()).toMatchObject({
      listen: { control: { host: '0.0.0.0', port: 7444 } },
      tokens: [{ pin: { kind: 'file', path: join(directory, 'secrets/token-a.pin') } }],
    });
    expect(JSON.parse(read('client/operator.json').toString())).toMatchObject({ control: '127.0.0.1:8444' });
    const line = execFileSync('sh', [join(directory, 'run-container.sh'), '--device', '/dev/hsm'], {
      env: { PATH: process.env['PATH'], ENGINE: 'echo' },
      encoding: 'utf8',
    });
    const valuesOf = (option: string) =>
      [...line.matchAll(new RegExp(`${option} (\\S+)`, 'g'))].map(([, value]) => value);
    expect(valuesOf('--volume')).toEqual([
      `${directory}:${directory}:ro`,
      '/run/svid:/run/svid:ro',
      '/srv/data:/srv/data',
    ]);
    expect(valuesOf('--publish')).toEqual(['[::]:7443:7443', '127.0.0.1:8444:7444', '127.0.0.1:9500:9464']);
    expect(line).toMatch(/^run .* --device \/dev\/hsm lastmile-hsm:1 serve\n$/);
  });

  const digest = `sha256:${'ab'.repeat(32)}`;
  test.each([
    ['hsm', { newName: 'hsm', newTag: 'latest' }],
    ['registry:5000/hsm', { newName: 'registry:5000/hsm', newTag: 'latest' }],
    ['registry:5000/hsm:1.10', { newName: 'registry:5000/hsm', newTag: '1.10' }],
    [`hsm:1@${digest}`, { newName: 'hsm', digest }],
  ])(
    'the Kustomize overlay splits the image reference %s into its name and its tag or digest',
    async (image, named) => {
      await make({ platform: { ...kubernetes, image } });
      expect(parse(read('kustomization.yaml').toString()).images).toEqual([{ name: 'lastmile', ...named }]);
    },
  );

  test.each([
    [[], []],
    [
      ['192.0.2.10:1792', '[2001:db8::1]:9004'],
      [
        ['192.0.2.10/32', 1792],
        ['2001:db8::1/128', 9004],
      ],
    ],
  ] as const)(
    "the Kustomize overlay's HSM egress policy allows only the addresses %j",
    async (hsms, allowed) => {
      await make({ platform: { ...kubernetes, hsms } });
      expect(parse(read('hsm-egress.yaml').toString()).spec.egress).toEqual(
        allowed.map(([cidr, port]) => ({ to: [{ ipBlock: { cidr } }], ports: [{ protocol: 'TCP', port }] })),
      );
    },
  );

  test.each<[string, Partial<ProductionOptions>, string]>([
    [
      'an HSM given by host name',
      { platform: { ...kubernetes, hsms: ['hsm.internal:1792'] } },
      'ADDRESS_INVALID',
    ],
    ['an ephemeral port', { platform: container, workloadsPort: 0 }, 'ADDRESS_INVALID'],
    ['a path with shell metacharacters', { platform: container, data: '/srv/$(reboot)' }, 'PLACE_UNUSABLE'],
    [
      'a PIN file name with shell metacharacters',
      { platform: container, pinFile: '/srv/pins/a;reboot' },
      'PLACE_UNUSABLE',
    ],
    [
      'a container mount of the host’s root directory',
      { platform: container, pinFile: '/pin' },
      'PLACE_UNUSABLE',
    ],
    ['a container mount of the host’s /etc', { platform: container, key: '/etc/key.pem' }, 'PLACE_UNUSABLE'],
    [
      'a path that the systemd sandbox hides',
      { platform: { name: 'systemd', metricsPort: 9464 }, data: '/home/data' },
      'PLACE_UNUSABLE',
    ],
  ])('rejects %s and writes nothing', async (_what, options, reason) => {
    await expect(make(options)).rejects.toMatchObject({ reason });
    expect(readdirSync(directory)).toEqual([]);
  });
});

test('a repeated run completes an interrupted one, and keeps every edit', async () => {
  expect(await init()).toMatchObject({ changed: true });
  rmSync(join(directory, 'client/operator.json'));
  writeFileSync(join(directory, 'policy.yaml'), 'version: 1\n');
  expect(await init()).toMatchObject({ changed: true });
  expect(await init()).toMatchObject({ changed: false, applied: expect.arrayContaining(['workloadsPort']) });
  expect(read('policy.yaml').toString()).toBe('version: 1\n');

  const edited = read('lastmile.yaml').toString().replace(':7443', ':8443');
  writeFileSync(join(directory, 'lastmile.yaml'), edited);
  rmSync(join(directory, 'policy.yaml'));
  expect(await init()).toMatchObject({
    changed: false,
    applied: expect.not.arrayContaining(['workloadsPort']),
  });
  expect(read('lastmile.yaml').toString()).toBe(edited);
});

test('a repeated run does not accept a development configuration', async () => {
  await init({ host: '127.0.0.1' });
  const edited = read('lastmile.yaml')
    .toString()
    .replace(/^profile: .*/m, 'profile: development');
  writeFileSync(join(directory, 'lastmile.yaml'), edited);
  await expect(init()).rejects.toThrow('it is a development instance');
});

test('a repeated run does not accept another administrator', async () => {
  await init();
  await expect(init({ administrator: 'spiffe://example.org/human/mallory' })).rejects.toThrow(
    'its administrators are',
  );
});
