/** Generates a systemd drop-in that adapts deploy/systemd/lastmile.service to the chosen paths. */

import { join } from 'node:path';
import { InitError } from '../../server/dev/init-error.ts';
import { encryptPin, installPin, type Platform, requireSafePaths } from './platform.ts';
import { moduleDirectories, type ProductionSettings } from './templates.ts';

/** Paths that `ProtectHome=` and `PrivateTmp=` hide from the service. */
const HIDDEN = /^\/(home|root|run\/user|tmp|var\/tmp)(\/|$)/;

/** @param unit the path of lastmile.service in this build */
export function systemdPlatform(directory: string, texts: ProductionSettings, unit: string): Platform {
  const { data, certificate, key, trustBundle, token } = texts;
  const { pin } = token;
  const source = 'file' in pin ? pin.file : join(directory, 'credentials', pin.credential);
  requireSafePaths([directory, data, source]);
  const read = [
    certificate,
    key,
    trustBundle,
    token.module,
    token.directory ?? '/',
    ...Object.values(token.environment),
  ];
  const hidden = [directory, data, source, ...read].find((path) => HIDDEN.test(path));
  if (hidden !== undefined)
    throw new InitError(
      'PLACE_UNUSABLE',
      `the unit hides home and temporary directories, so the broker could not access ${hidden}: choose a path under /etc, /opt, /run, /srv or /var/lib`,
    );
  // Without its key directory the unit must not start. The prefix `-` makes the others optional.
  const writable = moduleDirectories(texts).map(({ path, holdsKeys }) => ` ${holdsKeys ? '' : '-'}${path}`);
  const dropIn = `# Adapts lastmile.service to this machine. See docs/guides/install-systemd.md for other settings.
[Service]
Environment=LASTMILE_INSTANCE=${directory}
ReadWritePaths=${data}${writable.join('')}
# An empty assignment clears the credentials that the unit lists.
LoadCredentialEncrypted=
${'file' in pin ? '' : `LoadCredentialEncrypted=${pin.credential}:${source}\n`}`;
  return {
    files: { 'systemd/instance.conf': dropIn },
    placePin: 'file' in pin ? installPin(source) : encryptPin(source),
    start: [
      'Install the unit and its drop-in, and start the broker:',
      `install -d -m 0711 ${data}`,
      `install -m 0644 ${unit} /etc/systemd/system/`,
      `install -D -m 0644 ${join(directory, 'systemd/instance.conf')} /etc/systemd/system/lastmile.service.d/instance.conf`,
      'systemctl enable --now lastmile',
    ],
    guide: 'docs/guides/install-systemd.md',
  };
}
