/** A production broker on SoftHSM2 that records the modules that its process and threads load. Needs root. */

import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { entryUrl, roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { freePort } from '../../fakes/network/free-port.ts';

export const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const RECORDER = new URL('programs/record-loads.mjs', import.meta.url);
const MODULE = '/usr/lib/softhsm/libsofthsm2.so';
const ALICE = 'spiffe://prod.example/human/alice';
const WORKLOAD = 'spiffe://prod.example/ns/default/sa/first';

export interface Load {
  /** A source path from the repository's root, or a path through `node_modules`. */
  readonly module: string;
  /** The file that was read: the module itself, or its chunk of the build. */
  readonly file: string;
  readonly pid: number;
  readonly isThread: boolean;
}

/** A bundle marks each of its modules with a comment, and a chunk's modules count even if they never run. `\0` marks the bundler's own. */
function modulesIn(file: string): string[] {
  const isSource = file.endsWith('.ts') || file.startsWith(join(ROOT, 'deploy/launcher/'));
  if (isSource || file.includes('/node_modules/')) return [relative(ROOT, file)];
  return readFileSync(file, 'utf8').match(/(?<=^\/\/ )(?!\\0)\S+\/\S+\.(?:[cm]?[jt]s|json)$/gm) ?? [];
}

export class ObservedBroker implements AsyncDisposable {
  readonly #parent = mkdtempSync(join(tmpdir(), 'lastmile-observed-'));
  readonly directory = join(this.#parent, 'etc');
  readonly #record = join(this.#parent, 'loads');
  #running: RunningInstance | undefined;

  /** Sets up what `init --production` writes and asks for, and nothing else. */
  static async create(): Promise<ObservedBroker> {
    await using creating = new AsyncDisposableStack();
    const broker = creating.use(new ObservedBroker());
    await broker.#initialise();
    creating.move();
    return broker;
  }

  async #initialise(): Promise<void> {
    const parent = this.#parent;
    // The worker's user must be able to reach the token.
    chmodSync(parent, 0o755);
    await this.#run(
      `init --production --directory etc --administrator ${ALICE} --listen 127.0.0.1 --data data`,
      `--module ${MODULE} --profile softhsm2 --label a --env SOFTHSM2_CONF=${this.#createToken()} --pin-file pin`,
      `--workloads-port ${await freePort()} --control-port ${await freePort()}`,
    );
    const issuer = await SvidIssuer.create('prod.example');
    mkdirSync(join(this.directory, 'svid'), { recursive: true });
    writeFileSync(join(this.directory, 'svid/svid_bundle.pem'), issuer.certificate);
    const identities = {
      'svid/svid': 'spiffe://prod.example/lastmile/broker',
      'client/operator': ALICE,
      'client/workload': WORKLOAD,
    };
    for (const [name, id] of Object.entries(identities)) {
      const { certificate, key } = await issuer.issue(id);
      writeFileSync(join(this.directory, `${name}.pem`), certificate);
      writeFileSync(join(this.directory, `${name}_key.pem`), key, { mode: 0o600 });
    }
    const profile = readFileSync(join(this.directory, 'client/operator.json'), 'utf8');
    writeFileSync(join(this.directory, 'client/workload.json'), profile.replaceAll('/operator', '/workload'));
  }

  /** Returns the path of the token's softhsm2.conf. */
  #createToken(): string {
    const owner = roleUsers({ uidBase: 64_000 }).worker(0)!;
    const objects = join(this.#parent, 'objects');
    const conf = join(this.#parent, 'softhsm2.conf');
    const pinFile = join(this.#parent, 'pin');
    mkdirSync(objects);
    chownSync(objects, owner.uid, owner.gid);
    writeFileSync(conf, `directories.tokendir = ${objects}\nobjectstore.backend = file\n`);
    writeFileSync(pinFile, '123456', { mode: 0o600 });
    const user = { ...owner, groups: [] };
    execFileSync(process.execPath, [fileURLToPath(entryUrl('hsm-adapters/pkcs11/doctor/token-init'))], {
      env: { SOFTHSM2_CONF: conf },
      input: JSON.stringify({ module: MODULE, label: 'a', soPinFile: pinFile, pinFile, user }),
    });
    return conf;
  }

  async serve(program: string): Promise<void> {
    const wrapper = ['env', `NODE_OPTIONS=--import=${RECORDER.href}?to=${this.#record}`];
    this.#running = await serveInstance({
      parent: this.#parent,
      directory: this.directory,
      program,
      wrapper,
    });
  }

  async #run(...parts: string[]): Promise<string> {
    const line = parts.join(' ');
    const { code, out, err } = await typeIn(this.#parent, line.split(' '));
    if (code !== 0) throw new Error(`lastmile ${line} ended with ${code}:\n${err}`);
    return out;
  }

  /** Runs a command against this broker, and returns its output. @throws if it fails */
  run(line: string): Promise<string> {
    return this.#run(line, '--instance etc');
  }

  /** Activates a policy under which the workload signs with the key `first`, and creates it and `ca`. */
  async onboard(): Promise<void> {
    await this.setPolicy('rules', [
      { id: 'signs', workloads: [WORKLOAD], keys: ['first'], operations: ['sign'] },
    ]);
    await this.run('keys create lastmile/log --purpose sign --algorithm Ed25519');
    await this.run('keys create first --purpose sign --algorithm ES256');
    await this.run('keys create ca --purpose sign --algorithm ES256');
  }

  /** After `onboard`, lets the workload issue with `ca` under these profiles. */
  async allowProfiles(profiles: readonly { id: string }[]): Promise<void> {
    const certificate = { profiles: profiles.map(({ id }) => id) };
    const rule = {
      id: 'issues',
      workloads: [WORKLOAD],
      keys: ['ca'],
      operations: ['sign-certificate'],
      certificate,
    };
    await this.setPolicy('certificateProfiles', profiles);
    await editYaml(this, (yaml) => yaml.setIn(['rules', 1], rule), 'policy.yaml');
    await this.run('policy reload');
  }

  async setPolicy(key: string, value: unknown): Promise<void> {
    await editYaml(this, (yaml) => yaml.set(key, value), 'policy.yaml');
    await this.run('policy reload');
  }

  sign(): Promise<string> {
    return this.run('sign first softhsm2.conf --as workload');
  }

  /** Returns what was loaded since the previous call. */
  takeLoads(): Load[] {
    const lines = readFileSync(this.#record, 'utf8').split('\n').filter(Boolean);
    writeFileSync(this.#record, '');
    return lines.flatMap((line) => {
      const { file, pid, isThread } = JSON.parse(line) as Omit<Load, 'module'>;
      return modulesIn(file).map((module) => ({ module, file, pid, isThread }));
    });
  }

  async end(): Promise<void> {
    await this.#running?.end();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end();
    rmSync(this.#parent, { recursive: true, force: true });
  }
}
