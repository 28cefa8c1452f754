/** Manages the trust bundle sources for one version of lastmile.yaml: files, bundle endpoints and the Workload API. */

import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { authoritiesOf } from '../../identity/bundles/bundle-rollback.ts';
import type { Fetch } from '../../identity/bundles/fetcher/protocol.ts';
import { emptyBundle, type SpiffeBundle } from '../../identity/bundles/spiffe-bundle.ts';
import { WorkloadApiWatcher } from '../../identity/bundles/workload-api/parent/agent.ts';
import type { LastmileConfig } from '../config/config.ts';
import { configuredUsers } from '../config/process-users.ts';
import { NotTaken, readFiles } from './reloadable-file-set.ts';
import { TrustDomain } from './trust-domain.ts';

export interface TrustContext {
  readonly fetch: Fetch;
  readonly now: () => number;
  readonly log: Log;
  /** Called when an endpoint or the Workload API may have delivered an update. */
  readonly changed: () => void;
}

/** Timeouts for the Workload API's first response. At broker startup, the agent may still be starting too. */
const AGENT_MS = { start: 30_000, reload: 8_000 };

export class TrustSources {
  /** The broker's own trust domain comes first. */
  readonly domains: readonly TrustDomain[];
  readonly agent: WorkloadApiWatcher | undefined;
  readonly #directory: string;

  private constructor(
    domains: readonly TrustDomain[],
    agent: WorkloadApiWatcher | undefined,
    directory: string,
  ) {
    [this.domains, this.agent, this.#directory] = [domains, agent, directory];
  }

  /** Reads files without contacting any source. Reuses the unchanged sources in `before`. @throws NotTaken */
  static async read(
    config: LastmileConfig,
    context: TrustContext,
    before?: TrustSources,
  ): Promise<TrustSources> {
    const directory = statePath(config.state, 'bundles');
    const files = await readFiles(config.places.filter(({ kind }) => kind === 'trust-bundle'));
    const domains = config.trustDomains.map(
      (domain) =>
        before?.domains.find((known) => isDeepStrictEqual(known.config, domain)) ??
        new TrustDomain(
          domain,
          { ...context, fileChecks: config, directory },
          files,
          before?.bundleOf(domain.name),
        ),
    );
    const { workloadApi, broker, isolation } = config;
    if (workloadApi === undefined) return new TrustSources(domains, undefined, directory);
    const subscription = {
      address: workloadApi.socket ?? process.env['SPIFFE_ENDPOINT_SOCKET'] ?? '',
      trustDomains: domains.filter(({ bundle }) => bundle === undefined).map(({ config }) => config.name),
      svid: broker.certificate === undefined ? { spiffeId: workloadApi.spiffeId } : undefined,
    };
    const agent = isDeepStrictEqual(subscription, before?.agent?.subscription)
      ? before?.agent
      : new WorkloadApiWatcher(subscription, {
          ...context,
          user: configuredUsers(isolation).workloadApi,
          before: before?.agent,
        });
    return new TrustSources(domains, agent, directory);
  }

  /**
   * Waits for each new source's first response. An unreachable endpoint is tolerated at startup but fails a reload,
   * so that a mistyped URL cannot close existing connections. @throws NotTaken
   */
  async connect(before?: TrustSources): Promise<void> {
    const { agent } = this;
    if (agent !== undefined && agent !== before?.agent) {
      if (agent.subscription.address === '')
        throw new NotTaken('workload_api: set `socket`, or the variable SPIFFE_ENDPOINT_SOCKET');
      if (!(await agent.start(before === undefined ? AGENT_MS.start : AGENT_MS.reload)))
        throw new NotTaken(
          `workload_api: ${agent.cache.problems.join('; ') || 'no answer'}; the agent sees the broker as uid ${agent.process.uid}`,
        );
      const { name } = this.domains[0]!.config;
      if (agent.cache.bundle(name)?.roots.length === 0)
        throw new NotTaken(`workload_api: the agent has no root of ${name}, so no operator could connect`);
    }
    const added = this.domains.filter((domain) => before?.domains.includes(domain) !== true);
    for (const domain of added) {
      domain.bundleOf = this.bundleOf;
      await domain.endpoint?.recall().catch((cause: Error) => {
        throw new NotTaken(
          `${domain.endpoint?.file}: ${cause.message}; remove it, and ${domain.config.name} starts over`,
          { cause },
        );
      });
    }
    const waiting = await fetchAll(added);
    if (before !== undefined && waiting.length > 0)
      throw new NotTaken(waiting.flatMap(endpointProblem).join('; '));
  }

  readonly bundleOf = (name: string): SpiffeBundle =>
    this.domains.find(({ config }) => config.name === name)?.bundle ??
    this.agent?.cache.bundle(name) ??
    emptyBundle(name);

  /** The digest covers the file for a file source, and the authorities otherwise. */
  current() {
    return this.domains.map(({ config: { name, endpoint, file: place }, file }) => {
      const bundle = this.bundleOf(name);
      const isFile = place !== undefined && endpoint === undefined;
      // Report only the origin, because the rest of the URL may contain a secret.
      const source = endpoint && {
        key: `trust_domains[${name}].endpoint`,
        path: new URL(endpoint.url).origin,
      };
      const sha256 = isFile ? file!.sha256[0]! : hash('sha256', authoritiesOf(bundle).join('\n'));
      return { bundle, isFile, sha256, source: source ?? place ?? this.agentPlace };
    });
  }

  get agentPlace(): { readonly key: string; readonly path: string } {
    return { key: 'workload_api', path: this.agent?.subscription.address ?? '' };
  }

  problems(): readonly { readonly key: string; readonly problem: string }[] {
    const ofAgent = this.agent?.cache.problems ?? [];
    return [
      ...ofAgent.map((problem) => ({ key: 'workload_api', problem: `workload_api: ${problem}` })),
      ...this.domains.flatMap((domain) =>
        endpointProblem(domain).map((problem) => ({
          key: `trust_domains[${domain.config.name}].endpoint`,
          problem,
        })),
      ),
    ];
  }

  /** Removes the cached bundles of endpoints that are no longer configured. */
  async prune(): Promise<void> {
    if (!existsSync(this.#directory)) return;
    for (const name of await readdir(this.#directory)) {
      const file = join(this.#directory, name);
      if (/^[0-9a-f]{64}\.json$/.test(name) && !this.domains.some(({ endpoint }) => endpoint?.file === file))
        await rm(file, { force: true });
    }
  }

  /** Closes the sources, except those that `replacement` reuses. */
  async close(replacement?: TrustSources): Promise<void> {
    for (const domain of this.domains) {
      if (replacement?.domains.includes(domain) === true) domain.bundleOf = replacement.bundleOf;
      else domain.endpoint?.close();
    }
    if (this.agent !== replacement?.agent) await this.agent?.process.stop();
  }
}

/** Retries while a round makes progress, since one server may need another's bundle. Returns the failed domains. */
export async function fetchAll(domains: readonly TrustDomain[]): Promise<readonly TrustDomain[]> {
  let waiting = domains.filter(({ endpoint }) => endpoint !== undefined);
  for (let count = 0; count !== waiting.length;) {
    count = waiting.length;
    await Promise.all(waiting.map(({ endpoint }) => endpoint?.refresh()));
    waiting = waiting.filter(({ endpoint }) => endpoint?.problem !== '');
  }
  return waiting;
}

function endpointProblem({ config, endpoint }: TrustDomain): string[] {
  return endpoint?.problem ? [`trust_domains[${config.name}].endpoint: ${endpoint.problem}`] : [];
}
