/** Signals a program at the worst moment: after it has started a child, and before its next statement. */

/** Returns a module for `--import`. It signals its own process once, when the first child process has started. */
export function signalAtSpawn(signal: NodeJS.Signals): string {
  const source = `
    import { ChildProcess } from 'node:child_process';
    const { spawn } = ChildProcess.prototype;
    ChildProcess.prototype.spawn = function (options) {
      ChildProcess.prototype.spawn = spawn;
      const result = spawn.call(this, options);
      process.kill(process.pid, '${signal}');
      return result;
    };`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}
