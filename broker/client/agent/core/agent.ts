/** Gives the agent's services one SDK client with the workload's identity, and one log. */

import { CONTEXT_FIELDS, contextProblem } from '../../../base/context-limits.ts';
import { standardError } from '../../../common/fs/standard-streams.ts';
import { awaitApproval } from '../../approval-wait.ts';
import { type CallOptions, type ConnectOptions, LastmileClient, LastmileError } from '../../client.ts';
import { openTransport } from '../../identity/open.ts';
import { requestIdFor, type Transport } from '../../transport/transport.ts';
import { type OptionSpec, type Settings, UsageError } from './settings.ts';

export const GENERAL_OPTIONS: readonly OptionSpec[] = [
  {
    name: 'config',
    value: 'FILE',
    holds: 'secret',
    help: 'YAML file with any of these options, such as `broker_id: …`',
  },
  {
    name: 'wait-for-approval',
    value: 'DURATION',
    default: '5m',
    help: 'how long a call waits for approvers',
  },
];

export const CONNECTION_OPTIONS: readonly OptionSpec[] = [
  { name: 'as', value: 'NAME', help: 'client profile to use: client/NAME.json in the instance directory' },
  { name: 'instance', value: 'DIR', help: 'instance directory (default: .lastmile)' },
  { name: 'target', value: 'HOST:PORT', help: "the broker's workload listener, or several with commas" },
  { name: 'broker-id', value: 'SPIFFE-ID', help: "the broker's SPIFFE ID" },
  { name: 'certificate', value: 'FILE', holds: 'pem', help: "the workload's X.509-SVID (PEM, leaf first)" },
  { name: 'private-key', value: 'FILE', holds: 'pem', help: "the SVID's private key (PEM)" },
  { name: 'trust-bundle', value: 'FILE', holds: 'pem', help: 'CA certificates of the trust domain (PEM)' },
  {
    name: 'workload-api',
    value: 'ADDRESS',
    help: 'SPIFFE Workload API, or `true` for SPIFFE_ENDPOINT_SOCKET',
  },
  { name: 'spiffe-id', value: 'SPIFFE-ID', help: 'selects one of several SVIDs from the Workload API' },
  { name: 'evidence', value: 'JSON', multiple: true, help: 'evidence source, as in a client profile' },
  { name: 'on-behalf-of', value: 'JSON', help: "source of a subject's token, as in a client profile" },
  { name: 'statement', value: 'FILE', multiple: true, help: 'signed in-toto statement to present' },
  { name: 'statement-subject', value: 'DIGEST', help: 'use only this subject of a statement' },
  { name: 'proof', value: 'MODE', help: 'when to sign requests: when-required (default), always or never' },
  { name: 'timeout', value: 'DURATION', default: '5s', help: 'deadline of a call, including retries' },
];

export const CONTEXT_OPTIONS: readonly OptionSpec[] = [
  { name: 'tool', value: 'TEXT', help: 'the program that uses the key' },
  { name: 'artefact', value: 'TEXT', help: 'the file or image that is signed' },
  { name: 'reason', value: 'TEXT', help: 'why the key is used' },
  { name: 'ticket', value: 'TEXT', help: 'a change or ticket number' },
];

/** Every command accepts these. */
export const AGENT_OPTIONS: readonly OptionSpec[] = [
  ...GENERAL_OPTIONS,
  ...CONNECTION_OPTIONS,
  ...CONTEXT_OPTIONS,
];

/** Writes one line to standard error. Control characters are escaped, because messages quote the clients' input. */
export function log(message: string): void {
  const line = message.replace(/[\p{Cc}\p{Cf}]/gu, (char) => `\\u{${char.codePointAt(0)!.toString(16)}}`);
  standardError().stream.write(`lastmile-agent: ${line.slice(0, 2000)}\n`);
}

export function describeError(error: unknown): string {
  if (error instanceof LastmileError) return `${error.reason}: ${error.message}`;
  return error instanceof Error ? error.message : String(error);
}

/** The SDK client with its transport, which can forward any KeyUse message. */
export class AgentClient extends LastmileClient {
  readonly transport: Transport;

  constructor(transport: Transport) {
    super(transport);
    this.transport = transport;
  }
}

const logged = new WeakSet<object>();

/** True if `Agent.call` has already logged this error. */
export function isLogged(error: unknown): boolean {
  return logged.has(error as object);
}

export class Agent {
  /** For calls that use no key, such as `watchKeys`. Use keys through `call`. */
  readonly client: AgentClient;
  readonly settings: Settings;
  readonly log: (message: string) => void;
  readonly #waitMs: number;
  readonly #context: Readonly<Record<string, string>>;
  readonly #tool: string;

  /** @param tool the context's tool, unless the settings or a call name one */
  constructor(client: AgentClient, settings: Settings, tool: string, write: Agent['log'] = log) {
    this.client = client;
    this.settings = settings;
    this.log = write;
    this.#tool = tool;
    this.#waitMs = settings.durationMs('wait-for-approval');
    this.#context = configuredContext(settings);
  }

  /** True if the agent ends with one command, whose name is then its tool. */
  get isJob(): boolean {
    return this.#tool !== 'lastmile-agent';
  }

  /**
   * Makes one call with an idempotency key and the request context, waits for approval if the call needs it, and logs
   * a failure. Pass a `signal` that aborts when the client disconnects, so that no approval is spent on it.
   *
   * @param label names the call in the log, such as `pkcs11: sign with release/jar`
   * @param options its `context` fills the fields that the settings leave open. With `waitForApproval`, its
   *   deadline replaces the configured wait.
   * @param waitMs the rest of a wait that several calls share
   * @throws LastmileError
   */
  async call<T>(
    label: string,
    use: (client: LastmileClient, options: CallOptions) => Promise<T>,
    { waitForApproval, ...options }: CallOptions = {},
    waitMs: number = this.#waitMs,
  ): Promise<T> {
    try {
      const chosen = { ...options.context, ...this.#context };
      const context = { tool: this.#tool, ...chosen };
      const toolIsDefault = chosen.tool === undefined;
      const limitMs = options.deadlineMs ?? waitMs;
      return await awaitApproval(
        (attempt) => use(this.client, attempt),
        { ...options, context, toolIsDefault, requestId: requestIdFor(options) },
        waitForApproval ? limitMs : Math.min(waitMs, limitMs),
        ({ approval, link, open_seats: seats }) =>
          this.log(
            `${label}: waiting for approval ${approval}${link ? ` at ${link}` : ''}${seats ? ` (open seats: ${seats})` : ''}`,
          ),
      );
    } catch (error) {
      this.log(`${label}: ${describeError(error)}`);
      if (error instanceof Error) logged.add(error);
      throw error;
    }
  }
}

/** Loads the workload's identity. The first call connects. @throws UsageError, LastmileError */
export async function openAgent(settings: Settings, tool: string): Promise<Agent> {
  const target = settings.text('target');
  if (target === undefined)
    throw new UsageError(
      'no broker is configured: give --as PROFILE, --config FILE, or --target and an identity',
    );
  const [evidence, onBehalfOf] = ['evidence', 'on-behalf-of'].map((name) =>
    settings.list(name).map((source) => JSON.parse(source)),
  );
  const options: ConnectOptions = {
    target,
    brokerId: settings.required('broker-id'),
    ...certificateOptions(settings),
    evidence: evidence?.length ? evidence : undefined,
    onBehalfOf: onBehalfOf?.[0],
    statements: settings.list('statement'),
    statementSubject: settings.text('statement-subject'),
    proof: settings.text('proof') as ConnectOptions['proof'],
    deadlineMs: settings.durationMs('timeout'),
  };
  if (options.deadlineMs === 0) throw new UsageError('--timeout: give at least 1s');
  const problem = contextProblem(configuredContext(settings));
  if (problem !== undefined) throw new UsageError(problem);
  const transport = await openTransport(options).catch((error: unknown) => {
    const isWrongOption = error instanceof LastmileError && error.reason === 'REQUEST_INVALID';
    throw isWrongOption ? new UsageError(error.message) : error;
  });
  return new Agent(new AgentClient(transport), settings, tool);
}

function configuredContext(settings: Settings): Record<string, string> {
  return Object.fromEntries(
    CONTEXT_FIELDS.flatMap((name) => settings.list(name).map((value) => [name, value])),
  );
}

function certificateOptions(settings: Settings): Pick<ConnectOptions, 'svid' | 'selfSigned'> {
  const [address, certificateFile] = [settings.text('workload-api'), settings.text('certificate')];
  if (address !== undefined) {
    if (certificateFile !== undefined) throw new UsageError('give either --workload-api or --certificate');
    return { svid: { workloadApi: address === 'true' || address, spiffeId: settings.text('spiffe-id') } };
  }
  if (certificateFile === undefined && settings.text('evidence') === undefined)
    throw new UsageError('the workload has no identity: give --certificate, --workload-api or --evidence');
  const trustBundleFile = settings.required('trust-bundle');
  return certificateFile === undefined
    ? { selfSigned: { trustBundleFile, keyFile: settings.text('private-key') } }
    : { svid: { certificateFile, keyFile: settings.required('private-key'), trustBundleFile } };
}
