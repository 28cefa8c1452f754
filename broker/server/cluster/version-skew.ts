/** Warns when a peer's build, modules or configuration differ. Skew is normal during a rolling change. */

import { hash } from 'node:crypto';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { LastmileConfig } from '../config/config.ts';

interface SoftwareSources {
  /** The program fields of the runtime manifest. */
  readonly program: Readonly<Record<string, string>>;
  readonly configuration: {
    readonly current: Pick<LastmileConfig, 'administrators' | 'attestation' | 'limits' | 'cluster'>;
  };
  readonly tls: { readonly bundleSha256: string };
  readonly tokens: { readonly all: readonly Pick<TokenAdapter, 'info'>[] };
}

const REPORT = 'software';

export class VersionSkewMonitor implements Disposable {
  readonly #cluster: Pick<Cluster, 'report' | 'peers' | 'hasRecordedMembers'>;
  readonly #sources: SoftwareSources;
  readonly #reporting: Disposable;

  constructor(cluster: Pick<Cluster, 'report' | 'peers' | 'hasRecordedMembers'>, sources: SoftwareSources) {
    this.#cluster = cluster;
    this.#sources = sources;
    this.#reporting = cluster.report(REPORT, () => this.#digests());
  }

  alarms(): Alarm[] {
    const own = Object.entries(this.#digests());
    return this.#cluster.peers().flatMap(({ origin, isLive, reports }) => {
      const theirs = new Map(Object.entries(reports[REPORT] ?? {}));
      // A token that only one of the two brokers has does not count as skew.
      const other = own.filter(([name, digest]) => theirs.has(name) && theirs.get(name) !== digest);
      if (!isLive || other.length === 0) return [];
      const names = other.map(([name]) => name).join(', ');
      const summary = `${origin} differs from this broker in ${names}`;
      const note = 'finish the change on all brokers, or revert it';
      return alarm('cluster-members-differ', {
        about: [origin],
        summary,
        warning: `${summary}: ${note}`,
        remedy: [{ page: 'docs/guides/cluster.md#reconfigure-a-broker', note }],
      });
    });
  }

  [Symbol.dispose](): void {
    this.#reporting[Symbol.dispose]();
  }

  /** Covers only the settings that affect decisions and contain no machine-specific path or address. */
  #digests(): Record<string, string> {
    const { program, configuration, tls, tokens } = this.#sources;
    const { administrators, attestation, limits, cluster } = configuration.current;
    const parts: (readonly [string, unknown])[] = [
      ['its build', [program['build'], program['lockfile']]],
      // Releases 0.4.0 and 0.5.0 look for this capability here.
      ['freezes of public keys', true],
      ['its Node', program['node']],
      ['the trust bundle', tls.bundleSha256],
      ['`administrators`', administrators.toSorted()],
      [
        '`attestation`',
        {
          ...attestation,
          issuers: attestation.issuers.map((one) => ({ ...one, jwks: undefined })),
          // Omitted if empty, so that the digest equals that of a build without this setting.
          hardware:
            attestation.hardware.length === 0
              ? undefined
              : attestation.hardware.map((one) => ({ ...one, files: undefined })),
          statements:
            attestation.statements.length === 0
              ? undefined
              : attestation.statements.map((one) => ({ ...one, files: undefined })),
        },
      ],
      ['`limits`', limits],
      ...(this.#cluster.hasRecordedMembers ? [] : [['`cluster.members`', cluster?.members] as const]),
      ['`cluster.grace`', cluster?.graceMs],
      ...tokens.all.flatMap(({ info }) =>
        info === undefined ? [] : [[`the module of token ${info.serial}`, info.moduleSha256] as const],
      ),
    ];
    return Object.fromEntries(
      parts.map(([name, value]) => [name, hash('sha256', JSON.stringify([value])).slice(0, 16)]),
    );
  }
}
