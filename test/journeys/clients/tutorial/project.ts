/** The project of a reader who follows the SDK tutorial on a production cluster. All its code comes from the page. */

import { cpSync, globSync } from 'node:fs';
import { basename, join } from 'node:path';
import { must } from '../../../counterparts/support.ts';
import type { Guide } from '../../../fakes/commands/guide.ts';
import { freePort } from '../../../fakes/network/free-port.ts';
import type { Started } from '../../../with-tools/deploy/own-root.ts';
import { installedSdk } from '../../harness/packages.ts';
import type { Site } from '../../harness/site.ts';

export class TutorialProject {
  readonly guide: Guide;
  readonly #site: Site;
  readonly #port: number;
  #server: Started | undefined;

  private constructor(site: Site, port: number) {
    this.#site = site;
    this.#port = port;
    this.guide = site.guide('docs/tutorials/client-sdk.md', {
      env: { ...site.env, PYTHONPATH: site.path('python-service/packages') },
      fill: { 3000: String(port), ' --allow ': ' --at-once --allow ' },
      instead: {
        'npm run pack:client': () => this.#copyPackage(),
        'npm install': (command) => this.#installPinned(command),
        'npm init': (command) => this.#npm(command),
        'node server.mjs &': () => this.startServer(),
      },
    });
  }

  /** @param site a site where `startClients` has installed the Python library */
  static async create(site: Site): Promise<TutorialProject> {
    // The CA is elsewhere, so the certificates come first.
    for (const workload of ['orders', 'refunds']) await site.renewIdentity(workload);
    return new TutorialProject(site, await freePort());
  }

  /** Saves the next blocks under a heading as these files. */
  save(heading: string, ...files: string[]): void {
    for (const file of files) this.#site.write(`orders/${file}`, this.guide.take(heading));
  }

  async variable(name: string): Promise<string> {
    return (await this.guide.run(`printf %s "$${name}"`)).printed;
  }

  /** Returns the status and the body of the service's response. */
  async readOrder(token: string): Promise<string> {
    const headers = { authorization: `Bearer ${token}`, connection: 'close' };
    const response = await fetch(`http://127.0.0.1:${this.#port}/my-order`, { headers });
    return `${response.status} ${await response.text()}`.trim();
  }

  async startServer(): Promise<string> {
    const instance = await this.variable('LASTMILE_INSTANCE');
    this.#server = this.#site.spawn(`--chdir orders LASTMILE_INSTANCE='${instance}' node server.mjs`);
    await this.#server.says(/listening on .*\n/);
    return this.#server.printed();
  }

  async stopServer(): Promise<void> {
    this.#server?.child.kill();
    await this.#server?.ended;
  }

  /** The journeys share one build of the package. */
  async #copyPackage(): Promise<void> {
    const [file] = globSync(join(await installedSdk(), '../*.tgz'));
    cpSync(file, this.#site.path(basename(file)));
  }

  async #installPinned(command: string): Promise<void> {
    for (const file of ['package.json', 'package-lock.json']) {
      cpSync(new URL(file, import.meta.url), this.#site.path(`orders/${file}`));
    }
    await this.#npm(`${command} --prefer-offline --ignore-scripts --no-audit`);
  }

  /** Runs in the test's own environment, which has the machine's registry settings and cache. */
  #npm(command: string): Promise<string> {
    return must('sh', ['-c', command], { cwd: this.#site.path('orders') });
  }
}
