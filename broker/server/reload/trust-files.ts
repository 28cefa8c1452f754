/** Reports the digests of the trust files that the broker uses, which may differ from the files on disk. */

import { hash } from 'node:crypto';
import { statSync } from 'node:fs';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { readBytesSync } from '../../common/text/read-file.ts';
import type { ListedMember } from '../../state/tables/member-rows.ts';
import type { LastmileConfig } from '../config/config.ts';
import { type SecuritySettings, UNREADABLE } from '../config/security-drift.ts';
import { securitySettings, type TrustFile, trustFilesOf } from '../config/security-settings.ts';
import type { ConfigReloader } from './config-reloader.ts';
import type { EgressReloader } from './egress-reloader.ts';
import type { IssuerReloader } from './issuer-reloader.ts';
import { MAX_FILE_BYTES } from './reloadable-file-set.ts';
import type { TlsReloader } from './tls-reloader.ts';

interface Holders {
  readonly configuration: Pick<ConfigReloader, 'current' | 'follow'>;
  readonly tls: Pick<TlsReloader, 'files' | 'follow'>;
  readonly issuers: Pick<IssuerReloader, 'trustFiles' | 'follow'>;
}

const HELD_BY_TLS = /^(trust_bundle|trust_domains|people_ca)\b/;
const READ_BY_EGRESS = /^(courier|audit|telemetry)\..*\.ca$/;
const READ_AT_EACH_USE = /^cluster\.database\.ca$|\.jwks_ca$/;

const isReadFromDisk = ({ key }: TrustFile): boolean =>
  READ_BY_EGRESS.test(key) || READ_AT_EACH_USE.test(key);

/** Returns `GetAccessResponse.settings` (audit.proto). */
export function activeSettings(
  holders: Holders,
  egress: Pick<EgressReloader, 'refusals'>,
  recordedMembers: readonly ListedMember[] = [],
): SecuritySettings {
  const digestOf = activeDigests(holders);
  // After a rejection, the egress process keeps content that is no longer on disk.
  const isEgressStale = egress.refusals().length > 0;
  return securitySettings(
    holders.configuration.current,
    (file) => (isEgressStale && READ_BY_EGRESS.test(file.key) ? undefined : digestOf(file)),
    recordedMembers,
  );
}

/** Returns one digest for all files of each schema key, so that the result always fits into an audit entry. */
export function trustFileDigests(holders: Holders): Record<string, string> {
  const digestOf = activeDigests(holders);
  const groups = Map.groupBy(trustFilesOf(holders.configuration.current), ({ schemaKey }) => schemaKey);
  return Object.fromEntries(
    [...groups].map(([key, files]) => {
      const lines = files.map((file) => `${file.key} ${digestOf(file) ?? UNREADABLE}\n`);
      return [key, hash('sha256', lines.sort().join(''))];
    }),
  );
}

/** Calls `listener` whenever `trustFileDigests` may have changed. */
export function watchTrustFiles(holders: Holders, listener: () => void, log: Log): Disposable {
  const { configuration, tls, issuers } = holders;
  const watching = new DisposableStack();
  // Deferred, so that the listener never sees a reload that is half committed.
  const changed = () =>
    queueMicrotask(() => {
      if (!watching.disposed) listener();
    });
  const pathsOf = (config: LastmileConfig) =>
    trustFilesOf(config)
      .filter(isReadFromDisk)
      .map(({ path }) => path);
  let watched: WatchedFiles | undefined;
  const watch = (paths: readonly string[]): void => {
    watched?.close();
    if (watching.disposed || paths.length === 0) return;
    watched = new WatchedFiles({
      paths,
      maxBytes: MAX_FILE_BYTES,
      changed,
      onError: (message, error) => log('warn', message, { error: String(error) }),
    });
    void watched.start();
  };
  watch(pathsOf(configuration.current));
  configuration.follow(pathsOf, watch);
  watching.defer(() => watched?.close());
  watching.defer(tls.follow(changed));
  watching.defer(issuers.follow(changed));
  return watching;
}

function activeDigests({ configuration, tls, issuers }: Holders): (file: TrustFile) => string | undefined {
  const ofTls = tls.files();
  const ofIssuers = issuers.trustFiles();
  return (file) => {
    const { key, path } = file;
    if (isReadFromDisk(file)) return digestOnDisk(path);
    if (key === 'audit.witnesses.policy') return configuration.current.witnesses?.policy.sha256;
    if (HELD_BY_TLS.test(key)) return ofTls.find(({ place }) => place.key === key)?.inForce;
    const items = ofIssuers.get(key)?.map((item) => JSON.stringify(item));
    return items && hash('sha256', items.sort().join('\n'));
  };
}

/** Synchronous, because a runtime manifest is appended in the same turn as the change that it describes. */
function digestOnDisk(path: string): string | undefined {
  try {
    // Opening a named pipe would block.
    return statSync(path).isFile() ? hash('sha256', readBytesSync(path, MAX_FILE_BYTES)) : undefined;
  } catch {
    return undefined;
  }
}
