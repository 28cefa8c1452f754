/** Opens the sources of the listeners' certificates and the trust bundles for one version of lastmile.yaml. */

import { isDeepStrictEqual } from 'node:util';
import type { ServerCertificate } from '../../identity/x509/server-certificate.ts';
import type { TrustBundle } from '../../identity/x509/trust-bundle.ts';
import type { LastmileConfig } from '../config/config.ts';
import { OwnSvid } from './own-svid.ts';
import { openPeopleCa } from './people-ca.ts';
import { type Hold, ReloadableFileSet, readFiles } from './reloadable-file-set.ts';
import { readReplacementCertificate } from './replacement-certificate.ts';
import { type TrustContext, TrustSources } from './trust-sources.ts';

export interface TlsSources {
  readonly config: LastmileConfig;
  readonly isOffline: boolean;
  readonly trust: TrustSources;
  readonly people: ReloadableFileSet<TrustBundle> | undefined;
  /** The broker's certificate files. Undefined if the Workload API supplies `svid` instead. */
  readonly broker: ReloadableFileSet<ServerCertificate> | undefined;
  readonly svid: OwnSvid | undefined;
  readonly pages: ReloadableFileSet<ServerCertificate> | undefined;
  readonly publication: ReloadableFileSet<ServerCertificate> | undefined;
}

/** True if the files hold the broker's X.509-SVID. The pages and the publication listener may share them. */
export function holdsSvid({ places }: ReloadableFileSet<ServerCertificate>, { broker }: TlsSources): boolean {
  return places[0].path === broker?.places[0].path;
}

/** Makes each new source of the broker's X.509-SVID start with the one presented so far, if `hold` says so. */
export function inheritHeldSvids(next: TlsSources, before: TlsSources, hold: Hold<ServerCertificate>): void {
  const shared = (files: TlsSources['pages']) => (files && holdsSvid(files, next) ? files : undefined);
  for (const [source, replaced] of [
    [next.broker ?? next.svid, before.broker ?? before.svid],
    [shared(next.pages), before.pages],
    [shared(next.publication), before.publication],
  ] as const) {
    if (source === undefined || replaced === undefined) continue;
    if (hold(replaced.value, source.value) !== undefined) source.inherit(replaced);
  }
}

/** Reuses the unchanged sources in `before`. @throws NotTaken, after closing any sources that it opened */
export async function openTlsSources(
  config: LastmileConfig,
  context: TrustContext,
  { before, isOffline = false }: { readonly before?: TlsSources; readonly isOffline?: boolean },
): Promise<TlsSources> {
  const presented = (before?.broker ?? before?.svid)?.value;
  const pair = async (group: string, known: TlsSources['broker'], first = known?.value) => {
    const [certificate, key] = ['certificate', 'key'].map((name) =>
      config.places.find((place) => place.key === `${group}.${name}`),
    );
    if (certificate === undefined || key === undefined) return undefined;
    const places = [certificate, key] as const;
    if (isDeepStrictEqual(places, known?.places)) return known;
    // Only the broker's own certificate must keep its SPIFFE ID. Browsers and verifiers check a DNS name.
    const read = ([chain = '', pkcs8 = '']: readonly string[], old = first) =>
      readReplacementCertificate(
        chain,
        pkcs8,
        group === 'broker' ? old : old && { ...old, uri: undefined },
        context.now(),
      );
    return new ReloadableFileSet<ServerCertificate>(
      { places, fileChecks: config, read },
      await readFiles(places),
    );
  };
  const files = {
    broker: await pair('broker', before?.broker, presented),
    pages: await pair('listen.pages', before?.pages),
    publication: await pair('listen.publication', before?.publication),
  };
  const trust = await TrustSources.read(config, context, before?.trust);
  try {
    if (!isOffline) await trust.connect(before?.trust);
    const people = await openPeopleCa(config, () => trust.current().map(({ bundle }) => bundle));
    const sources = { ...files, config, isOffline, trust, people, svid: undefined };
    if (isOffline) return sources;
    const { agent } = trust;
    if (files.broker !== undefined || agent === undefined) return sources;
    if (agent === before?.trust.agent) return { ...sources, svid: before.svid };
    return { ...sources, svid: new OwnSvid(agent.cache, config.trustDomain, presented, context.now()) };
  } catch (error) {
    await trust.close(before?.trust);
    throw error;
  }
}
