/** Loads the code of an optional feature once, and keeps it. */

import { messageOf } from '../base/unknown.ts';

/** Commands report this error by its name (cli/shared/lazy.ts). */
class OptionalCodeError extends Error {
  override readonly name = 'OptionalCodeError';
}

interface CodeLoader<Code> {
  (): Promise<Code>;
  /** Returns the code to a caller that cannot wait. @throws OptionalCodeError unless a load has succeeded */
  loaded(): Code;
}

/**
 * Returns a loader for `feature`. After one success it never touches the disk again, whereas a second `import()` may look
 * for a file that has since been deleted. A failure is not kept. The loader rejects with OptionalCodeError.
 */
export function optionalCode<Code>(feature: string, load: () => Promise<Code>): CodeLoader<Code> {
  let loading: Promise<Code> | undefined;
  let code: Code | undefined;
  function keep(result: Code): Code {
    code = result;
    return result;
  }
  function loadOnce(): Promise<Code> {
    loading ??= load().then(keep, (cause: unknown) => {
      loading = undefined;
      throw new OptionalCodeError(
        `cannot load the code for ${feature}: ${messageOf(cause)}. If the running build was changed or deleted, install a complete build, then upgrade or restart`,
        { cause },
      );
    });
    return loading;
  }
  function loaded(): Code {
    if (code === undefined) throw new OptionalCodeError(`the code for ${feature} has not been loaded`);
    return code;
  }
  return Object.assign(loadOnce, { loaded });
}
