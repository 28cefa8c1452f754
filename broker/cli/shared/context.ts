/** The surroundings of `lastmile` commands: streams, what main.ts does for them, and how they end. */

import type { Readable, Writable } from 'node:stream';
import type { PolicyCheck } from '../../../policy/load/check.ts';
import type { Confirmation__Output } from '../../proto/gen/lastmile/v1/Confirmation.ts';
import type { Backups, LeaveOptions, UsedUp } from '../../server/backup/reports.ts';
import type { DoctorOptions, DoctorReport } from './doctor-report.ts';

/** What `lastmile` commands may touch: handed in by main.ts, and by tests. */
export interface CliContext {
  readonly stdout: Writable & { readonly isTTY?: boolean };
  readonly stderr: Writable & { readonly isTTY?: boolean };
  readonly stdin: Readable & { readonly isTTY?: boolean };
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly cwd: string;
  /** Of `runCli`: hears at which brokers of a cluster a change is in force. */
  readonly onConfirmation?: (confirmation: Confirmation__Output) => void;
  /** Set by `runCli`. Prints a warning on standard error, once; with `--json`, under `warnings` when the command ends. */
  readonly warn?: (warning: string) => void;
  /** Runs the broker until it is told to stop. */
  serve(configPath: string): Promise<void>;
  /** What makes certificate profiles of this policy file unusable, and what soon will, where it stands. */
  profileFindings(bytes: Uint8Array, file: string): Promise<Pick<PolicyCheck, 'issues' | 'warnings'>>;
  /** Goes on with a log that is shorter than what was signed, or knows of another policy in force. The broker must not run. */
  acceptLog(
    configPath: string,
    reason: string,
  ): Promise<{
    readonly leafIndex: number;
    readonly finding: string;
    readonly policy?: string | undefined;
    readonly kept: string;
  }>;
  /** Loads what makes, verifies and restores backups. */
  backups(): Promise<Backups>;
  /** Makes the key of a cluster's broker unless the file is there. Resolves to its `public_key`. */
  memberKey(file: string): Promise<string>;
  /** The broker must not run. */
  leaveCluster(options: LeaveOptions): Promise<UsedUp & { readonly leafIndex: number }>;
  /** Checks a lastmile.yaml and the files that it names. `sha256` is hex. */
  checkConfig(file: string): Promise<{ readonly sha256: string; readonly warnings: readonly string[] }>;
  /** Makes a development instance. */
  init(options: InitOptions): Promise<void>;
  /** Writes a first production configuration. Resolves to what is left to do, for people. */
  initProduction(options: ProductionOptions): Promise<string>;
  /** Makes an identity in a development instance. The paths are absolute. */
  addClient(client: NewClient): Promise<{
    readonly certificate: string;
    readonly key: string;
    readonly profile: string;
  }>;
  /** Finds out what a PKCS#11 module can do. */
  doctor(options: DoctorOptions): Promise<DoctorReport>;
  /** Shows the product through a real client, on a development instance that it makes if need be. */
  demo(options: DemoOptions): Promise<void>;
}

interface InitOptions {
  /** Absolute. */
  readonly directory: string;
  /** 0 lets the operating system choose. */
  readonly workloadsPort: number;
  readonly controlPort: number;
}

/** Paths are absolute. What is undefined has a default beside lastmile.yaml. */
export interface ProductionOptions {
  /** What will run the broker; undefined: nothing is written for that. */
  readonly platform:
    | { readonly name: 'systemd'; readonly metricsPort: number }
    | { readonly name: 'container'; readonly metricsPort: number; readonly image: string }
    | { readonly name: 'kubernetes'; readonly image: string; readonly hsms: readonly string[] }
    | undefined;
  readonly directory: string;
  readonly administrator: string;
  readonly brokerId: string | undefined;
  readonly certificate: string | undefined;
  readonly key: string | undefined;
  readonly trustBundle: string | undefined;
  /** IP address of the listener for workloads. */
  readonly host: string;
  readonly workloadsPort: number;
  readonly controlPort: number;
  /** For state and log. */
  readonly data: string;
  readonly module: string;
  readonly profile: string;
  readonly label: string | undefined;
  readonly serial: string | undefined;
  readonly pinFile: string | undefined;
  readonly environment: Readonly<Record<string, string>>;
}

interface NewClient {
  /** Of the instance; absolute. */
  readonly directory: string;
  readonly name: string;
  readonly spiffeId: string;
}

export interface DemoOptions {
  /** Absolute. */
  readonly directory: string;
  /** Stop after the demonstration instead of serving on. */
  readonly once: boolean;
}
