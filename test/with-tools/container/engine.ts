/** A real Docker engine for one test file or benchmark, with a base image and a build command. See engine.sh. */

import { execFile } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { fetchNode } from '../../../deploy/release/pinned-node.ts';
import { IsolatedHost, type Started } from './isolated-host.ts';

/** Replaces the Containerfile's public base image, with the same Debian release. */
export const BASE = 'lastmile-base';
const SUITE = 'trixie';
/** The base's Node, which the images must replace. */
const STALE_NODE = {
  version: '26.10.0',
  integrity: {
    arm64: 'sha512-idArV/cmqW9M9ODyGlbOIiyxFourDh1mJB0SdKCdMbSZjjef9CLEN3o1/eE4yf+B0+5BD+F74MpTTHiB3XXTBQ==',
    x64: 'sha512-OmAztarr1gK4PD+sNyoku4N5Q40d8eqMuLjNa/zRvxF33aCsVKVIQLs4V5HYPWSWWlMiTdkmbZE/6Phigma0hw==',
  },
};
const SECRETS = ['apt.conf', 'sources.list', 'npmrc', 'ca.crt'];
const PROXIES = ['http_proxy', 'https_proxy', 'no_proxy', 'HTTP_PROXY', 'HTTPS_PROXY', 'NO_PROXY'];

const script = (name: string): string => fileURLToPath(new URL(name, import.meta.url));
/** The script is killed when this process exits for any reason. */
const runScript = (name: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)('setpriv', ['--pdeathsig=KILL', 'bash', script(name), ...args]);

export class Engine extends IsolatedHost {
  /** `docker build`, with the options that this machine needs. */
  readonly build: string;

  private constructor(started: Started) {
    super(started);
    this.build = [
      `docker build --progress plain --network host --build-arg BASE=${BASE}`,
      ...SECRETS.map((id) => `--secret id=${id},src=${join(this.directory, 'site', id)}`),
      ...PROXIES.flatMap((name) => (process.env[name] ? [`--build-arg '${name}=${process.env[name]}'`] : [])),
    ].join(' ');
  }

  /** Resolves when the engine responds. It has no images yet. @throws Error if it cannot start, for example without root */
  static async start(): Promise<Engine> {
    return new Engine(await IsolatedHost.run(script('engine.sh')));
  }

  /**
   * Creates {@link BASE} and the secrets for {@link build}. Takes seconds if the base is cached, otherwise half a
   * minute.
   */
  async importBase(): Promise<void> {
    const site = join(this.directory, 'site');
    mkdirSync(site);
    const node = await fetchNode(this.directory, STALE_NODE);
    await Promise.all([
      runScript('site.sh', SUITE, site),
      runScript('base.sh', SUITE, this.directory, node.directory),
    ]);
    await this.sh(`docker import ${this.directory}/base.tar ${BASE} && rm ${this.directory}/base.tar`);
  }
}
