/**
 * A real Kubernetes cluster of one node, in namespaces with no route out. See node.sh.
 *
 * It differs from a production cluster in four ways: nothing enforces network policies, CPU requests are lowered,
 * anti-affinity by host name has no effect, and dns.ts replaces CoreDNS.
 */

import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { postgresPrograms } from '../../../fakes/cluster/postgres.ts';
import type { Reader } from '../../../fakes/commands/guide.ts';
import { MAIN } from '../../../fakes/instance/instance.ts';
import { Engine } from '../../../with-tools/container/engine.ts';
import { IsolatedHost, REPOSITORY, type Started } from '../../../with-tools/container/isolated-host.ts';
import { condaBin } from '../../conda.ts';

const KUBERNETES = ['server', 'node', 'client'].map((part) => `kubernetes-${part}=1.34.3`);
const CONTAINERD = join(REPOSITORY, 'node_modules/.docker-engine/usr/bin');

/** The role `lastmile` owns the database `lastmile` on port 5432, which accepts only TLS. */
export interface NodeDatabase {
  readonly host: string;
  readonly address: string;
  readonly caFile: string;
  readonly passwordFile: string;
}

/** Its shell is an operator's workstation: it has `kubectl` and `lastmile`, and reaches forwarded ports. */
export class KubernetesNode extends IsolatedHost {
  /** Every container has this directory as /hsm. SoftHSM2 tokens in it stand in for a network HSM. */
  readonly shared: string;

  private constructor(started: Started, kubernetes: string) {
    super(started, { KUBECONFIG: join(started.directory, 'kubeconfig') });
    this.shared = join(this.directory, 'shared');
    const commands = join(this.directory, 'shell');
    symlinkSync(join(kubernetes, 'kubectl'), join(commands, 'kubectl'));
    const lastmile = `#!/bin/sh\nexec '${process.execPath}' '${MAIN}' "$@"\n`;
    writeFileSync(join(commands, 'lastmile'), lastmile, { mode: 0o755 });
  }

  /** Resolves when the node is ready. It has no images yet. @throws Error if it cannot start, for example without root */
  static async start(): Promise<KubernetesNode> {
    const kubernetes = await condaBin(...KUBERNETES, 'etcd=3.4.16');
    const CNI_PLUGINS = join(await condaBin('cni-plugins=1.3.0'), '../lib/cni');
    const programs = [kubernetes, CONTAINERD, process.env['PATH'], '/usr/sbin'];
    // No other variable is passed on: a proxy's address, for example, is unreachable from the node.
    const env = { PATH: programs.join(':'), TMPDIR: process.env['TMPDIR'], CNI_PLUGINS };
    const started = await IsolatedHost.run(join(import.meta.dirname, 'namespaces.sh'), env);
    return new KubernetesNode(started, kubernetes);
  }

  /** Returns the settings with which a `Guide` runs its commands in this shell. */
  reader(cwd: string): Reader {
    return { cwd, env: this.env, program: MAIN };
  }

  /** Builds targets of the Containerfile, and loads each as `lastmile:TARGET`. Takes minutes. */
  async buildImages(...targets: readonly string[]): Promise<void> {
    await using engine = await Engine.start();
    await engine.importBase();
    const build = `DOCKER_BUILDKIT=1 ${engine.build} --file deploy/container/Containerfile`;
    for (const target of targets) await engine.sh(`${build} --target ${target} --tag lastmile:${target} .`);
    const archive = join(this.directory, 'images.tar');
    await engine.sh(`docker save --output ${archive} ${targets.map((name) => `lastmile:${name}`).join(' ')}`);
    await this.loadImages(archive);
  }

  /** Loads the output of `docker save`. */
  async loadImages(archive: string): Promise<void> {
    await this.sh(`ctr --namespace k8s.io images import '${archive}'`);
  }

  /** Gives `lastmile:TARGET` another full name, such as `registry.example.org/lastmile-hsm:0.10.0`. */
  async tagImage(target: string, name: string): Promise<void> {
    await this.sh(`ctr --namespace k8s.io images tag --force docker.io/library/lastmile:${target} ${name}`);
  }

  /** Creates a token for the first token worker of every pod, which needs `SOFTHSM2_CONF=/hsm/softhsm2.conf`. */
  async createToken(label: string, pin: string): Promise<void> {
    await this.sh(`cd ${this.shared} && mkdir -p tokens
      echo 'directories.tokendir = /hsm/tokens' | install -m 0644 /dev/stdin softhsm2.conf
      echo "directories.tokendir = $PWD/tokens" >../softhsm2.conf
      SOFTHSM2_CONF=../softhsm2.conf softhsm2-util --init-token --free --label '${label}' --pin '${pin}' --so-pin '${pin}'
      chown -R 64010:64010 tokens`);
  }

  /** Starts a PostgreSQL server that pods and the shell can reach. Call it at most once. */
  async startDatabase(): Promise<NodeDatabase> {
    const host = 'db.example.org';
    const address = '192.0.2.20';
    const files = join(this.directory, 'database');
    const script = join(import.meta.dirname, 'postgres.sh');
    await this.sh(
      `PATH="$PATH:/usr/sbin" bash '${script}' ${postgresPrograms()} ${files} ${host} ${address}`,
    );
    return { host, address, caFile: join(files, 'ca.pem'), passwordFile: join(files, 'password') };
  }
}
