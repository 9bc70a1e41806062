/** Randomness from the seed, and computations that Node would leave to other threads or to the garbage collector. */
import { Transform } from 'node:stream';
import zlib from 'node:zlib';
import { type Callback, callBack } from '../callback.ts';
import { replaceModule } from '../modules.ts';
import { random, randomBytes } from '../random.ts';
import { after, outside } from '../scheduler.ts';
import { refuse, refuseCalls } from './unsimulated.ts';

const poolMs = 0.1;

/** The result goes to the last argument if that is a callback. */
function withCallback(compute: (...args: never[]) => unknown) {
  return (...args: unknown[]): unknown => {
    const done = args.at(-1);
    if (typeof done !== 'function') return compute(...(args as never[]));
    after(poolMs, () => callBack(done as Callback, async () => [compute(...(args.slice(0, -1) as never[]))]));
    return undefined;
  };
}

function fill<View extends ArrayBufferView | null>(view: View, offset = 0, size?: number): View {
  if (view === null) return view;
  const bytes = new Uint8Array(view.buffer, view.byteOffset + offset, size ?? view.byteLength - offset);
  bytes.set(randomBytes(bytes.length));
  return view;
}

const randomUUID = (): string =>
  randomBytes(15)
    .toString('hex')
    .replace(/(.{8})(.{4})(.{3})(.{3})/, '$1-$2-4$3-8$4-');

const randomInt = (first: number, second?: number): number =>
  second === undefined ? Math.floor(random() * first) : first + randomInt(second - first);

function installCrypto(): void {
  Math.random = random;
  Object.assign(crypto, { getRandomValues: fill, randomUUID });
  replaceModule('node:crypto', {
    randomBytes: withCallback(randomBytes),
    randomFill: withCallback(fill),
    randomFillSync: fill,
    randomInt: withCallback(randomInt),
    getRandomValues: fill,
    randomUUID,
  });
  const generators = ['generateKey', 'generateKeyPair', 'generatePrime'].flatMap((name) => [name, `${name}Sync`]);
  refuseCalls('node:crypto', [...generators, 'hkdf', 'pbkdf2', 'scrypt']);
  const { subtle } = crypto;
  for (const name of ['decrypt', 'deriveBits', 'deriveKey', 'digest', 'encrypt', 'exportKey', 'sign', 'verify']) {
    const original = Reflect.get(subtle, name);
    Reflect.set(subtle, name, (...args: unknown[]) => outside(() => original.apply(subtle, args)));
  }
  subtle.generateKey = () => refuse('The generation of keys by OpenSSL');
}

/** A stream that converts all of its input at the end. */
function streamOf(convert: (input: Buffer, options: object) => Buffer, options = {}): Transform {
  const chunks: Buffer[] = [];
  return new Transform({
    transform(chunk, _encoding, done) {
      chunks.push(chunk);
      done();
    },
    flush: (done) => void withCallback(convert)(Buffer.concat(chunks), options, done),
  });
}

function installCompression(): void {
  for (const [key, convert] of Object.entries(zlib)) {
    if (!key.endsWith('Sync')) continue;
    const name = key.slice(0, -'Sync'.length);
    replaceModule('node:zlib', {
      [name]: withCallback(convert as typeof zlib.gzipSync),
      [`create${name.charAt(0).toUpperCase()}${name.slice(1)}`]: (options?: object) =>
        streamOf(convert as typeof zlib.gzipSync, options),
    });
  }
}

function compileAtOnce(): void {
  const wasm = Reflect.get(globalThis, 'WebAssembly');
  Object.assign(wasm, {
    compile: async (bytes: never) => new wasm.Module(bytes),
    async instantiate(source: object, imports: never) {
      const module = source instanceof wasm.Module ? source : new wasm.Module(source as never);
      const instance = new wasm.Instance(module, imports);
      return module === source ? instance : { module, instance };
    },
  });
}

/** Weak references are never cleared, and finalizers never run. The language allows both. */
function hideGarbageCollection(): void {
  class StrongRef {
    readonly deref: () => unknown;

    constructor(target: unknown) {
      this.deref = () => target;
    }
  }
  Object.assign(globalThis, { WeakRef: StrongRef });
  FinalizationRegistry.prototype.register = () => {};
}

export function installComputing(): void {
  installCrypto();
  installCompression();
  compileAtOnce();
  hideGarbageCollection();
}
