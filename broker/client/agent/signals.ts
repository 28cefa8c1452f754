/** Handles signals. Start before opening a socket or running a command: without a listener, they skip the clean-up. */

const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT'] as const;
/** Signals that mean something only to an application. Those that report the agent's own faults keep their default. */
const APPLICATION_SIGNALS = [
  'SIGHUP',
  'SIGUSR1',
  'SIGUSR2',
  'SIGWINCH',
  'SIGALRM',
  'SIGVTALRM',
  'SIGIO',
  'SIGPWR',
  'SIGURG',
  'SIGCONT',
] as const;

/** A reload or log rotation must not end the agent, because PKCS#11 clients never reconnect. */
export function ignoreApplicationSignals(): void {
  for (const signal of APPLICATION_SIGNALS) process.on(signal, () => undefined);
}

export function stopSignal(): Promise<unknown> {
  return new Promise((resolve) => {
    for (const signal of STOP_SIGNALS) process.on(signal, resolve);
  });
}

export function forwardSignals(started: Promise<{ kill(signal: NodeJS.Signals): boolean }>): void {
  for (const signal of [...STOP_SIGNALS, ...APPLICATION_SIGNALS])
    process.on(signal, () => void started.then((child) => child.kill(signal)));
  process.once('SIGTSTP', async function suspend(): Promise<void> {
    (await started).kill('SIGTSTP');
    // Nothing listens now, so the agent stops here until SIGCONT, and its shell sees a stopped job.
    process.kill(process.pid, 'SIGTSTP');
    process.once('SIGTSTP', suspend);
  });
}
