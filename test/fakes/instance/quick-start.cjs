/**
 * Preloaded into a broker, so that it and its children skip their memory tuning, which is a quarter of a start.
 * Users and permissions stay as they are. This is JavaScript because loading Node's type stripper would undo the gain.
 */

const { prototype } = require('node:child_process').ChildProcess;

// The broker then does not re-execute itself with its heap flags, and so keeps the run's compile cache.
process.env.LASTMILE_HEAP_FLAGS = '1';

const { spawn } = prototype;
prototype.spawn = function (options) {
  // With this flag, V8 rejects the cached code of Node's own modules, and a child collects garbage after loading.
  const args = options.args.filter((word) => word !== '--expose-gc');
  return spawn.call(this, { ...options, args });
};
