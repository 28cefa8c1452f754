import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { unwritableTokenWarning } from '../../shared/token-store.ts';
import { systemdPlatform } from './systemd.ts';
import type { ProductionSettings } from './templates.ts';

const addresses = { workloads: '0.0.0.0:7443', control: '127.0.0.1:7444' };
const TEXTS: ProductionSettings = {
  administrator: 'spiffe://example.org/human/alice',
  trustDomain: 'example.org',
  brokerId: 'spiffe://example.org/lastmile/broker',
  certificate: '/run/svid/svid.pem',
  key: '/run/svid/key.pem',
  trustBundle: '/run/svid/bundle.pem',
  ...addresses,
  listen: addresses,
  data: '/srv/data',
  token: {
    module: '/opt/hsm.so',
    profile: 'generic',
    match: {},
    pin: { credential: 'token-a' },
    environment: {},
  },
};

function settingsOf(changes: Partial<ProductionSettings>, root = '/usr/lib/lastmile'): readonly string[] {
  const { files } = systemdPlatform(
    '/etc/keys',
    { ...TEXTS, ...changes },
    { root, isRelease: false, hasUnits: false },
  );
  return files['systemd/instance.conf']!.match(/^\w+=.*$/gm) ?? [];
}

test('the generated systemd drop-in uses the configured instance, data and PIN credential paths', () => {
  expect(settingsOf({}).slice(-4)).toEqual([
    'Environment=LASTMILE_INSTANCE=/etc/keys',
    'ReadWritePaths=/srv/data',
    'LoadCredentialEncrypted=',
    'LoadCredentialEncrypted=token-a:/etc/keys/credentials/token-a',
  ]);
});

test('the systemd unit can run Lastmile even if it is installed under a home directory', () => {
  const root = '/root/.nvm/lib/node_modules/lastmile/dist';
  expect(settingsOf({}, root).slice(0, 5)).toEqual([
    `WorkingDirectory=${root}`,
    'ExecStart=',
    expect.stringMatching(`^ExecStart=/.*/node --disable-sigusr1 .* ${root}/broker/main.ts serve$`),
    'ProtectHome=tmpfs',
    expect.stringMatching('^BindReadOnlyPaths=/root/.nvm/lib/node_modules( |$)'),
  ]);
});

test.each([
  ['nshield', '/opt/nfast/kmdata/local'],
  ['cloudhsm', '-/opt/cloudhsm/run'],
])(
  'the systemd unit lets the PKCS#11 module of HSM profile %s write to its vendor directory',
  (profile, path) => {
    expect(settingsOf({ token: { ...TEXTS.token, profile } })).toContain(`ReadWritePaths=/srv/data ${path}`);
  },
);

test('clears LoadCredentialEncrypted when the PIN is in a file, so that the systemd unit can start', () => {
  expect(settingsOf({ token: { ...TEXTS.token, pin: { file: '/run/pin' } } }).at(-1)).toBe(
    'LoadCredentialEncrypted=',
  );
});

test.each<Partial<ProductionSettings>>([
  { key: '/tmp/spire-agent/key.pem' },
  { data: '/root/data' },
  { token: { ...TEXTS.token, environment: { CONF: '/home/hsm/client.conf' } } },
  { data: '/srv/%i' },
])('rejects a path that the unit could not access: %j', (changes) => {
  expect(() => settingsOf(changes)).toThrow(expect.objectContaining({ reason: 'PLACE_UNUSABLE' }));
});

describe('with a release at /opt/lastmile', () => {
  const root = '/opt/lastmile';
  const texts = { ...TEXTS, data: '/var/lib/lastmile', key: '/etc/lastmile/svid/svid_key.pem' };

  test("the package's units run as they are, and one drop-in is all there is to install", () => {
    const { files, start } = systemdPlatform('/etc/lastmile', texts, {
      root,
      isRelease: true,
      hasUnits: true,
    });
    expect(Object.keys(files)).toEqual(['systemd/instance.conf']);
    expect(files['systemd/instance.conf']).not.toMatch(/ExecStart|WorkingDirectory|Device|Capability|AF_/);
    expect(start.slice(1)).toEqual([
      expect.stringContaining('instance.conf'),
      'systemctl enable --now lastmile',
    ]);
  });

  test("the archive's units are copied", () => {
    const { start } = systemdPlatform('/etc/lastmile', texts, { root, isRelease: true, hasUnits: false });
    expect(start[1]).toMatch(/lastmile\.service .*backup\.service .*backup\.timer \/etc\/systemd\/system\/$/);
  });
});

test("the backup service follows the installation, and cannot read the instance's other secrets", () => {
  const { files } = systemdPlatform('/etc/keys', TEXTS, {
    root: '/srv/git',
    isRelease: false,
    hasUnits: false,
  });
  expect(files['systemd/backup.conf']?.split('\n')).toEqual(
    expect.arrayContaining([
      expect.stringMatching(/^ExecStart=\S+node \/srv\/git\/broker\/main.ts backup create .* --as backup$/),
      'ReadWritePaths=-/srv/data/state',
      'TemporaryFileSystem=/etc/keys/client:ro /run/lastmile-pins:ro',
      'InaccessiblePaths=-/run/svid/key.pem -/etc/keys/credentials/token-a',
    ]),
  );
});

test('admits a port below 1024, a named device and USB', () => {
  const listen = { ...addresses, workloads: '[::]:443' };
  expect(settingsOf({ listen, token: { ...TEXTS.token, devices: ['/dev/hsm0', 'usb'] } })).toEqual(
    expect.arrayContaining([
      'CapabilityBoundingSet=CAP_NET_BIND_SERVICE',
      'BindPaths=/dev/hsm0',
      'DeviceAllow=/dev/hsm0 rw',
      'DeviceAllow=char-usb_device rw',
      'RestrictAddressFamilies=AF_NETLINK',
    ]),
  );
});

describe("the module's configuration", () => {
  // The unit hides /tmp.
  const directory = mkdtempSync('/dev/shm/lastmile-');
  afterAll(() => rmSync(directory, { recursive: true }));
  const at = (name: string): string => join(directory, name);
  function tokenWith(variable: string, configuration: string, module = '/opt/hsm.so') {
    writeFileSync(at('module.conf'), configuration);
    return { ...TEXTS.token, module, environment: { [variable]: at('module.conf') } };
  }
  const softHsm = (path: string) =>
    tokenWith('SOFTHSM2_CONF', `directories.tokendir = ${path}`, '/usr/lib/softhsm/libsofthsm2.so');

  test.each([
    ['/srv/tokens/', 'ReadWritePaths=/srv/data -/srv/tokens'],
    ['/srv/my 100%', 'ReadWritePaths=/srv/data "-/srv/my 100%%"'],
    ['/srv/data/tokens', 'ReadWritePaths=/srv/data'],
    ['/home/hsm/tokens', 'BindPaths=-/home/hsm/tokens'],
  ])("makes SoftHSM2's token directory %s writable, also without --profile", (path, setting) => {
    expect(settingsOf({ token: softHsm(path) })).toContain(setting);
  });

  test.each([
    ['connector = yhusb://serial=1', true],
    ['# connector = yhusb://\nconnector = http://127.0.0.1:12345', false],
  ])('admits USB only if it is used: %j', (configuration, isAdmitted) => {
    const settings = settingsOf({ token: tokenWith('YUBIHSM_PKCS11_CONF', configuration) });
    expect(settings.includes('RestrictAddressFamilies=AF_NETLINK')).toBe(isAdmitted);
  });

  test.runIf(process.getuid?.() === 0)(
    "makes only the worker's own directories writable (needs root)",
    () => {
      for (const name of ['own', 'shared']) mkdirSync(at(name));
      writeFileSync(at('own/token.db'), '');
      chownSync(at('own'), 64_010, 64_010);
      chmodSync(at('shared'), 0o1777);
      const token = tokenWith('CONF', `db = "${at('own/token.db')}"\nlogs = ${at('shared')}\nca = /etc`);
      expect(settingsOf({ token })).toContain(`ReadWritePaths=/srv/data -${at('own')}`);
    },
  );

  test('warns about a token that the worker can read but not write', () => {
    mkdirSync(at('tokens/one'), { recursive: true });
    chmodSync(at('tokens/one'), 0o755);
    expect(unwritableTokenWarning(softHsm(at('tokens')))).toContain(`chown -R 64010 ${at('tokens/one')}`);
    chmodSync(at('tokens/one'), 0o777);
    expect(unwritableTokenWarning(softHsm(at('tokens')))).toBeUndefined();
  });
});
