/** Runs the jobs of a GitHub Actions or GitLab workflow, each in an empty directory and with only the token that it declares. */

import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { parse } from 'yaml';
import { startGitHubRunner } from '../../fakes/identity/github-runner.ts';
import { FakeIssuer } from '../../fakes/identity/issuers.ts';
import type { Site } from '../harness/site.ts';

export const ISSUERS = { github: new FakeIssuer('github'), gitlab: new FakeIssuer('gitlab') };

/** The user ID of the tutorial's approver `carol`, who starts every run. */
const ACTOR = '12';
const CHECKOUT = 'cp -r "$REPOSITORY/ci" "$REPOSITORY/build.sh" .';
const upload = (name: string, paths: string[]) => `tar -cf ../${name}.tar ${paths.join(' ')}`;
const download = (name: string) => `tar -xf ../${name}.tar`;

type Variables = Record<string, string>;
interface Step {
  readonly script: string;
  readonly env: Variables;
}
interface JobOptions {
  /** Changes each script of the workflow. */
  readonly edit?: (script: string) => string;
  /** The lifetime of a GitLab job's token. */
  readonly tokenSeconds?: number;
  /** How many approvals the job may request. */
  readonly approvals?: number;
}

export class Job implements AsyncDisposable {
  log = '';
  /** The exit code of the last step that ran. */
  readonly ended: Promise<number | null>;
  readonly #links: PromiseWithResolvers<string>[];
  #pid: number | undefined;

  constructor(directory: string, steps: readonly Step[], approvals: number) {
    this.#links = Array.from({ length: approvals }, () => Promise.withResolvers<string>());
    mkdirSync(directory, { recursive: true });
    this.ended = this.#run(directory, steps);
  }

  /** Resolves once the job has printed the link of its first approval, or of a later one. */
  async waiting(index = 0) {
    const link = await Promise.race([this.#links[index]!.promise, this.ended]);
    if (typeof link !== 'string') throw new Error(`the job exited with ${link} and no link:\n${this.log}`);
    return { link, id: new URL(link).hash.slice(1) };
  }

  async succeeds(): Promise<void> {
    if ((await this.ended) !== 0) throw new Error(`the job failed:\n${this.log}`);
  }

  /** Signals only the step's own process, not its children. */
  async cancel(signal: NodeJS.Signals): Promise<void> {
    process.kill(this.#pid!, signal);
    await this.ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#pid !== undefined) process.kill(-this.#pid, 'SIGKILL');
    await this.ended;
  }

  async #run(cwd: string, steps: readonly Step[]): Promise<number | null> {
    for (const { script, env } of steps) {
      const child = spawn('bash', ['--norc', '-ec', script], {
        cwd,
        env,
        detached: true,
        stdio: ['ignore', 'pipe', 'pipe'],
      });
      this.#pid = child.pid;
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (chunk) => {
          this.log += chunk;
          const links = [...new Set(this.log.match(/https:\S+#[0-9a-f]{32}/g))];
          for (const [index, link] of links.entries()) this.#links[index]?.resolve(link);
          // An unexpected request would never get a vote.
          if (links.length > this.#links.length) child.kill('SIGKILL');
        });
      // A CI runner kills a step's leftover processes.
      child.on('exit', () => {
        this.#pid = undefined;
        try {
          process.kill(-child.pid!, 'SIGKILL');
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
        }
      });
      const [code] = await once(child, 'close');
      if (code !== 0) return code;
    }
    return 0;
  }
}

export class Run implements AsyncDisposable {
  static #count = 0;
  readonly id = String(4700 + ++Run.#count);
  readonly tag: string;
  readonly commit: string;
  readonly #site: Site;
  readonly #service: keyof typeof ISSUERS;
  readonly #env: Variables;
  readonly #opened = new AsyncDisposableStack();
  #jobs = 0;

  /** @param site its directory is the repository */
  constructor(site: Site, service: keyof typeof ISSUERS, tag: string, variables: Variables) {
    this.#site = site;
    this.#service = service;
    this.tag = tag;
    this.commit = hash('sha1', tag);
    this.#env = { ...site.env, ...variables, REPOSITORY: site.directory, TAG: tag };
  }

  /** Starting a job again retries it. */
  async start(
    name: string,
    { edit = (script) => script, tokenSeconds = 3600, approvals = 1 }: JobOptions = {},
  ): Promise<Job> {
    const directory = this.#site.path(`runs/${this.id}/${++this.#jobs}`);
    const steps =
      this.#service === 'github' ? await this.#gitHubSteps(name) : this.#gitLabSteps(name, tokenSeconds);
    return this.#opened.use(
      new Job(
        directory,
        steps.map(({ script, env }) => ({ script: edit(script), env: { ...this.#env, ...env } })),
        approvals,
      ),
    );
  }

  /** Unpacks a job's artifact in the repository, in place of any earlier one. */
  async download(name: string): Promise<void> {
    await this.#site.run(`rm -rf dist packages check; tar -xf runs/${this.id}/${name}.tar`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync();
  }

  #secrets(environment: string | undefined): Variables {
    return environment === 'build' ? { BUILD_KEY: this.#site.read('build.key').toString() } : {};
  }

  async #gitHubSteps(name: string): Promise<Step[]> {
    const workflow = parse(this.#site.read('.github/workflows/release.yml').toString());
    const job = workflow.jobs[name];
    const ref = `refs/tags/${this.tag}`;
    const file = `acme/payments/.github/workflows/release.yml@${ref}`;
    const claims = {
      ref,
      sha: this.commit,
      run_id: this.id,
      actor: 'carol',
      actor_id: ACTOR,
      workflow_ref: file,
      job_workflow_ref: file,
      environment: job.environment,
    };
    const runner = this.#opened.use(
      await startGitHubRunner((aud) => ISSUERS.github.mint({ ...claims, aud })),
    );
    const shared = {
      ...workflow.env,
      GITHUB_SHA: this.commit,
      GITHUB_REF_NAME: this.tag,
      GITHUB_RUN_ID: this.id,
      ...(job.permissions?.['id-token'] === 'write' && runner.env),
    };
    const actions: Record<string, (inputs: { name: string; path: string }) => string> = {
      'actions/checkout@v7': () => CHECKOUT,
      'actions/download-artifact@v8': (inputs) => download(inputs.name),
      'actions/upload-artifact@v7': (inputs) => upload(inputs.name, inputs.path.split('\n')),
    };
    const steps: Step[] = [];
    for (const step of job.steps) {
      const env = { ...shared };
      for (const [variable, value] of Object.entries<string>(step.env ?? {}))
        env[variable] = value.replace(
          /\$\{\{ secrets\.(\w+) }}/,
          (_all, secret) => this.#secrets(job.environment)[secret] ?? '',
        );
      steps.push({ script: step.run ?? actions[step.uses]!(step.with), env });
    }
    return steps;
  }

  #gitLabSteps(name: string, tokenSeconds: number): Step[] {
    const { variables, [name]: job } = parse(this.#site.read('.gitlab-ci.yml').toString());
    const env = {
      ...variables,
      ...this.#secrets(job.environment),
      CI_COMMIT_SHA: this.commit,
      CI_PIPELINE_ID: this.id,
    };
    const claims = {
      ref: this.tag,
      ref_type: 'tag',
      sha: this.commit,
      pipeline_id: this.id,
      job_id: `${this.id}${this.#jobs}`,
      user_login: 'carol',
      user_id: ACTOR,
      exp: Math.floor(Date.now() / 1000) + tokenSeconds,
    };
    for (const [variable, { aud }] of Object.entries<{ aud: string }>(job.id_tokens ?? {}))
      env[variable] = ISSUERS.gitlab.mint({ ...claims, aud });
    return [
      CHECKOUT,
      ...(job.needs ?? []).map(download),
      job.script.join('\n'),
      upload(name, job.artifacts.paths),
    ].map((script) => ({ script, env }));
  }
}
