/**
 * A vitest reporter that prints progress at intervals. It names the running files, so that a log shows which file hung.
 * It prints a file's errors when the file ends, because vitest's summary is lost if the suite times out.
 */

import type { Reporter, TestModule, TestSpecification, Vitest } from 'vitest/node';

const INTERVAL_MS = 20_000;

/** Returns the errors of a file, its suites and its tests, each under its suite's or test's name. */
function failuresOf(file: TestModule): string[] {
  const failed = [
    { name: 'the file', errors: file.errors() },
    ...[...file.children.allSuites()].map((suite) => ({ name: suite.fullName, errors: suite.errors() })),
    ...[...file.children.allTests()].map((test) => ({ name: test.fullName, errors: test.result().errors })),
  ];
  return failed.flatMap(({ name, errors = [] }) =>
    errors.map((error) => [name, error.stack ?? error.message, error.diff ?? ''].join('\n').trimEnd()),
  );
}

export default class Progress implements Reporter {
  readonly #running = new Set<string>();
  #logger: Vitest['logger'] | undefined;
  #timer: NodeJS.Timeout | undefined;
  #finished = 0;
  #failed = 0;

  onInit({ logger }: Vitest): void {
    this.#logger = logger;
  }

  onTestRunStart(files: readonly TestSpecification[]): void {
    this.#finished = 0;
    this.#failed = 0;
    this.#timer = setInterval(() => this.#print(files.length), INTERVAL_MS).unref();
  }

  onTestModuleQueued(file: TestModule): void {
    this.#running.add(file.relativeModuleId);
  }

  onTestModuleEnd(file: TestModule): void {
    this.#running.delete(file.relativeModuleId);
    this.#finished += 1;
    if (file.ok()) {
      return;
    }
    this.#failed += 1;
    for (const failure of failuresOf(file)) {
      this.#logger?.log(`failed: ${file.relativeModuleId}: ${failure}`);
    }
  }

  onTestRunEnd(): void {
    clearInterval(this.#timer);
    this.#running.clear();
  }

  #print(total: number): void {
    const running = this.#running.size > 0 ? `; running ${[...this.#running].join(', ')}` : '';
    this.#logger?.log(`${this.#finished} of ${total} files done, ${this.#failed} failed${running}`);
  }
}
