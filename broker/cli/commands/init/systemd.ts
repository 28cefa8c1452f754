/** Generates the systemd drop-ins that adapt the units in deploy/systemd to this installation and its token. */

import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { entryUrl, treeRoot } from '../../../../hsm-adapters/processes/isolation.ts';
import { shellPath } from '../../../base/command-hint.ts';
import { PRODUCTION_INSTANCE } from '../../../client/default-instance.ts';
import { HIDDEN, unitWord } from '../../../common/config/unit-paths.ts';
import { InitError } from '../../../server/instance/init-error.ts';
import { moduleAccess } from './module-access.ts';
import { type Platform, placePin, requireSafePaths } from './platform.ts';
import { accountOf, handOverSteps } from './shared-user.ts';
import { moduleDirectories, type ProductionSettings } from './templates.ts';

/** The value of `--device` that stands for every USB device, because their paths change when they reconnect. */
const USB = 'usb';

/** The paths that the units assume. */
const RELEASE = '/opt/lastmile';
const DATA = '/var/lib/lastmile';
const UNITS = ['lastmile.service', 'lastmile-backup.service', 'lastmile-backup.timer'];
const FIRST_UNPRIVILEGED_PORT = 1024;
/** The unit's `TasksMax=`, and the sessions that it leaves room for. Each session has a thread. */
const TASKS = 1024;
const SESSIONS = 256;

interface Installation {
  readonly root: string;
  /** True for a release at /opt/lastmile, which the units run unchanged, on its own Node. */
  readonly isRelease: boolean;
  /** True if a .deb or an .rpm has installed the units. */
  readonly hasUnits: boolean;
}

function findInstallation(): Installation {
  const root = stablePath(RELEASE, treeRoot());
  const isRelease = root === RELEASE && existsSync(join(root, 'runtime/bin/node'));
  return { root, isRelease, hasUnits: isRelease && existsSync('/usr/lib/systemd/system/lastmile.service') };
}

/** Prefers the unit's own path if it links to `actual`, because an upgrade moves that link. */
const stablePath = (link: string, actual: string): string =>
  existsSync(link) && realpathSync(link) === resolve(actual) ? link : resolve(actual);

const unitPath = (name: string): string => join(treeRoot(), 'deploy/systemd', name);

/** Returns the settings that make a unit run this installation, on this Node. */
function programSettings(unit: string, { root, isRelease }: Installation): readonly string[] {
  if (isRelease) return [];
  const node = stablePath('/usr/local/bin/node', process.execPath);
  requireSafePaths([root, node]);
  const text = readFileSync(unitPath(unit), 'utf8');
  const [, flags = '', words = ''] = /^ExecStart=\S+((?: --\S+)*)(?: \S+main\.js)? (.*)$/m.exec(text) ?? [];
  // nvm installs below a home directory. The dependencies are in the package, or beside it.
  const hidden = [root.replace(/(?<=\/node_modules)\/.*|\/dist$/, ''), node].filter((path) =>
    HIDDEN.test(path),
  );
  return [
    `WorkingDirectory=${root}`,
    'ExecStart=',
    `ExecStart=${node}${flags} ${fileURLToPath(entryUrl('broker/main', root))} ${words}`,
    ...reveal('BindReadOnlyPaths', hidden),
  ];
}

function reveal(setting: 'BindPaths' | 'BindReadOnlyPaths', paths: readonly string[]): readonly string[] {
  return paths.length === 0 ? [] : ['ProtectHome=tmpfs', `${setting}=${paths.join(' ')}`];
}

/** Returns the settings that run a unit as the broker's unprivileged user, if it has one. */
function userSettings({ user, token: { groups = [] } }: ProductionSettings): readonly string[] {
  if (user === undefined) return [];
  return [
    `User=${user.uid}`,
    ...groups.map((name) => `SupplementaryGroups=${unitWord(name)}`),
    'CapabilityBoundingSet=',
  ];
}

/** systemd starts no service under a user id that has no account. */
function accountSteps({ user }: ProductionSettings): readonly string[] {
  if (user === undefined || accountOf(String(user.uid)) !== undefined) return [];
  return [`systemd-sysusers --inline 'u lastmile-${user.uid} ${user.uid}'`];
}

/** Returns the settings that widen the sandbox by what the token's module and the listeners need. */
function sandboxSettings(texts: ProductionSettings): readonly string[] {
  const { data, token, listen, user } = texts;
  const access = moduleAccess({ ...token, user });
  // Without its key directory the unit must not start. The prefix `-` makes the others optional.
  const known = moduleDirectories(texts).map(({ path, holdsKeys }) => `${holdsKeys ? '' : '-'}${path}`);
  const found = access.writable.filter((path) => !`${path}/`.startsWith(`${data}/`));
  // The module gets the unit's private /tmp, and no whole home directory.
  const isRevealed = (path: string): boolean =>
    HIDDEN.test(path) && path.replace(/^\/(home|run\/user)\/[^/]*|^\/(root|tmp|var\/tmp)/, '').includes('/');
  const visible = found.filter((path) => !HIDDEN.test(path));
  const read = access.named.filter(isRevealed).filter((path) => !found.includes(path));
  const devices = [...new Set([...(token.devices ?? []), ...access.devices.filter(isHardware)])];
  const nodes = devices.filter((device) => device !== USB);

  const settings = [
    `ReadWritePaths=${[data, ...known, ...visible.map(optional)].join(' ')}`,
    ...reveal('BindPaths', found.filter(isRevealed).map(optional)),
    ...reveal('BindReadOnlyPaths', read.map(optional)),
    ...nodes.flatMap((node) => [`BindPaths=${node}`, `DeviceAllow=${node} rw`]),
  ];
  if (access.usesUsb || devices.includes(USB)) {
    settings.push(
      '# libusb watches for devices over netlink.',
      'BindPaths=-/dev/bus/usb',
      'DeviceAllow=char-usb_device rw',
      'RestrictAddressFamilies=AF_NETLINK',
    );
  }
  if (Object.values(listen).some(isPrivileged)) {
    settings.push('CapabilityBoundingSet=CAP_NET_BIND_SERVICE');
    if (user !== undefined) settings.push('AmbientCapabilities=CAP_NET_BIND_SERVICE');
  }
  const sessions = Number(token.advised?.['sessions'] ?? 0);
  if (sessions > SESSIONS) settings.push(`TasksMax=${TASKS + 2 * sessions}`);
  return settings;
}

/** Quotes a path that the module's configuration chose, and that `requireSafePaths` therefore must not reject. */
function optional(path: string): string {
  return unitWord(`-${path}`);
}

/** Every service has the pseudo-devices. */
const isHardware = (path: string): boolean => !/^\/dev\/(null|zero|full|u?random|tty|std\w+)$/.test(path);

function isPrivileged(address: string): boolean {
  const port = Number(address.split(':').at(-1));
  return port > 0 && port < FIRST_UNPRIVILEGED_PORT;
}

/** Returns nothing if lastmile-backup.service fits as it is. */
function backupSettings(
  directory: string,
  { data, key }: ProductionSettings,
  pinSource: string,
  installation: Installation,
): readonly string[] {
  const settings = [...programSettings('lastmile-backup.service', installation)];
  if (data !== DATA) settings.push(`ReadWritePaths=-${data}/state`);
  if (directory !== PRODUCTION_INSTANCE) {
    const own = ['.json', '.pem', '_key.pem'].map((end) => `-${directory}/client/backup${end}`);
    settings.push(
      `Environment=LASTMILE_INSTANCE=${directory}`,
      'TemporaryFileSystem=',
      `TemporaryFileSystem=${directory}/client:ro /run/lastmile-pins:ro`,
      `BindReadOnlyPaths=${own.join(' ')}`,
    );
  }
  const isHiddenByUnit = /^\/etc\/lastmile\/(secrets\/|credentials\/|svid\/svid_key\.pem$)/;
  const secrets = [key, pinSource].filter(
    (path) => directory !== PRODUCTION_INSTANCE || !isHiddenByUnit.test(path),
  );
  if (secrets.length > 0) settings.push(`InaccessiblePaths=${secrets.map(optional).join(' ')}`);
  return settings;
}

function requireVisible(paths: readonly string[]): void {
  const hidden = paths.find((path) => HIDDEN.test(path));
  if (hidden === undefined) return;
  throw new InitError(
    'PLACE_UNUSABLE',
    `the unit hides home and temporary directories, so the broker could not access ${hidden}: choose a path under /etc, /opt, /run, /srv or /var/lib`,
  );
}

function dropIn(unit: string, settings: readonly string[]): string {
  return `# Adapts ${unit} to this machine. See docs/guides/install-systemd.md for other settings.\n${settings.join('\n')}\n`;
}

export function systemdPlatform(
  directory: string,
  texts: ProductionSettings,
  installation: Installation = findInstallation(),
): Platform {
  const { data, certificate, key, trustBundle, token } = texts;
  const { pin } = token;
  const credential = pin && 'credential' in pin ? pin.credential : '';
  const source = pin && 'file' in pin ? pin.file : join(directory, 'credentials', credential);
  requireSafePaths([directory, data, source]);
  requireVisible([directory, data, source, certificate, key, trustBundle]);
  requireVisible([token.module, token.directory ?? '/', ...Object.values(token.environment)]);
  const files: Record<string, string> = {
    'systemd/instance.conf': dropIn('lastmile.service', [
      '[Service]',
      ...programSettings('lastmile.service', installation),
      `Environment=LASTMILE_INSTANCE=${directory}`,
      ...userSettings(texts),
      // A user that ran `init` itself owns the administrator's key.
      ...(texts.isShared ? [`TemporaryFileSystem=${directory}/client:ro`] : []),
      ...sandboxSettings(texts),
      '# An empty assignment clears the credentials that the unit lists.',
      'LoadCredentialEncrypted=',
      ...(credential === '' ? [] : [`LoadCredentialEncrypted=${credential}:${source}`]),
    ]),
  };
  const install = (file: string, unit: string): string =>
    `install -D -m 0644 ${shellPath(join(directory, file))} /etc/systemd/system/${unit}.d/instance.conf`;
  const steps = [...accountSteps(texts), ...handOverSteps(directory, texts)];
  if (data !== DATA && !texts.isShared) steps.push(`install -d -m 0711 ${shellPath(data)}`);
  if (!installation.hasUnits) {
    steps.push(
      `install -m 0644 ${UNITS.map((unit) => shellPath(unitPath(unit))).join(' ')} /etc/systemd/system/`,
    );
  }
  steps.push(install('systemd/instance.conf', 'lastmile.service'));
  const backup = [...backupSettings(directory, texts, source, installation), ...userSettings(texts)];
  if (backup.length > 0) {
    files['systemd/backup.conf'] = dropIn('lastmile-backup.service', ['[Service]', ...backup]);
    steps.push(install('systemd/backup.conf', 'lastmile-backup.service'));
  }
  return {
    files,
    placePin: placePin(directory, pin),
    start: ['Set up the service, and start the broker:', ...steps, 'systemctl enable --now lastmile'],
    guide: 'docs/guides/install-systemd.md',
  };
}
