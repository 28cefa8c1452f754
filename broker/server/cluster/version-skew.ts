/** Reports a peer whose build, modules or configuration differ. Only an upgrade is expected to, and only for a day. */

import { hash } from 'node:crypto';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import { unsupportedPeer } from '../../state/cluster/unsupported-peer.ts';
import type { LastmileConfig } from '../config/config.ts';
import { ReleaseSkew } from './release-skew.ts';

interface SoftwareSources {
  /** The program fields of the runtime manifest. */
  readonly program: Readonly<Record<string, string>>;
  readonly configuration: {
    readonly current: Pick<LastmileConfig, 'administrators' | 'attestation' | 'limits' | 'cluster'>;
  };
  readonly tls: { readonly bundleSha256: string };
  readonly tokens: { readonly all: readonly Pick<TokenAdapter, 'info'>[] };
  readonly stateDirectory: string;
  readonly log: Log;
}

const REPORT = 'software';

type Digests = Readonly<Record<string, string>>;
type SkewCluster = Pick<Cluster, 'report' | 'peers' | 'watch' | 'hasRecordedMembers'>;

export class VersionSkewMonitor implements AsyncDisposable {
  readonly #cluster: SkewCluster;
  readonly #sources: SoftwareSources;
  readonly #release: Digests;
  readonly #releaseSkew: ReleaseSkew;
  readonly #opened = new AsyncDisposableStack();

  private constructor(cluster: SkewCluster, sources: SoftwareSources, releaseSkew: ReleaseSkew) {
    this.#cluster = cluster;
    this.#sources = sources;
    this.#release = releaseDigests(sources.program);
    this.#releaseSkew = this.#opened.use(releaseSkew);
    this.#opened.use(cluster.report(REPORT, () => this.#digests()));
    this.#opened.use(cluster.watch(() => this.#noteReleases()));
  }

  static async open(cluster: SkewCluster, sources: SoftwareSources): Promise<VersionSkewMonitor> {
    const release = Object.values(releaseDigests(sources.program)).join(' ');
    const releaseSkew = await ReleaseSkew.open(sources.stateDirectory, release, sources.log);
    return new VersionSkewMonitor(cluster, sources, releaseSkew);
  }

  alarms(): Alarm[] {
    this.#noteReleases();
    const own = this.#digests();
    const live = this.#cluster.peers().filter(({ isLive }) => isLive);
    return live.flatMap(
      (peer) => unsupportedAlarm(peer) ?? this.#alarmAbout(peer.origin, differences(own, peer)) ?? [],
    );
  }

  #alarmAbout(origin: string, names: readonly string[]): Alarm | undefined {
    if (names.length === 0) return undefined;
    const summary = `${origin} differs from this broker in ${names.join(', ')}`;
    const note = 'finish the change on all brokers, or revert it';
    const facts = { about: [origin], summary };
    const isOnlyRelease = names.every((name) => name in this.#release);
    const graceEnd = isOnlyRelease ? this.#releaseSkew.graceEnd(origin) : undefined;
    if (graceEnd === undefined) {
      const page = 'docs/guides/cluster.md#reconfigure-a-broker';
      return alarm('cluster-members-differ', { ...facts, remedy: [{ page, note }] });
    }
    const finish = `finish the upgrade before ${new Date(graceEnd).toISOString()}, when this becomes a warning`;
    return alarm('cluster-upgrading', {
      ...facts,
      remedy: [{ page: 'docs/guides/upgrade.md', note: finish }],
    });
  }

  /** A peer that is down or starting changes nothing, so its restarts do not extend the day either. */
  #noteReleases(): void {
    for (const peer of this.#cluster.peers()) {
      if (!peer.isLive || peer.reports[REPORT] === undefined) continue;
      this.#releaseSkew.note(peer.origin, differences(this.#release, peer).length > 0);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync();
  }

  /** Covers only the settings that affect decisions and contain no machine-specific path or address. */
  #digests(): Digests {
    const { configuration, tls, tokens } = this.#sources;
    const { administrators, attestation, limits, cluster } = configuration.current;
    const parts: (readonly [string, unknown])[] = [
      ['the trust bundle', tls.bundleSha256],
      ['`administrators`', administrators.toSorted()],
      [
        '`attestation`',
        {
          ...attestation,
          issuers: attestation.issuers.map((one) => ({ ...one, jwks: undefined })),
          // Omitted if empty, because the previous release digests it that way.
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
    return { ...this.#release, ...digestsOf(parts) };
  }
}

function unsupportedAlarm(peer: Peer): Alarm | undefined {
  const unsupported = unsupportedPeer(peer);
  if (unsupported === undefined) return undefined;
  const { origin, problem, remedy } = unsupported;
  return alarm('cluster-member-unsupported', { about: [origin], summary: problem, remedy });
}

function releaseDigests(program: SoftwareSources['program']): Digests {
  return digestsOf([
    ['its build', [program['build'], program['lockfile']]],
    ['its Node', program['node']],
  ]);
}

function digestsOf(parts: readonly (readonly [string, unknown])[]): Digests {
  return Object.fromEntries(
    parts.map(([name, value]) => [name, hash('sha256', JSON.stringify([value])).slice(0, 16)]),
  );
}

/** A part that only one of the two brokers has, such as a token, does not count as skew. */
function differences(own: Digests, { reports }: Peer): string[] {
  const theirs = new Map(Object.entries(reports[REPORT] ?? {}));
  return Object.keys(own).filter((name) => theirs.has(name) && theirs.get(name) !== own[name]);
}
