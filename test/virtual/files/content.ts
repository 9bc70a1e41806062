/** The bytes of a file, both as programs see them and as they would survive a power failure. */
import { random } from '../random.ts';

export const pageBytes = 4096;
const sectorBytes = 512;
const zeros = Buffer.alloc(pageBytes);

export interface Content {
  readonly size: number;
  /** Returns the number of bytes that were read. */
  read(into: Uint8Array, position: number): number;
  write(bytes: Uint8Array, position: number): void;
  truncate(size: number): void;
}

/** Pages are never changed, so that images can share them. A page that is missing contains zeros. */
type Image = { readonly pages: (Buffer | undefined)[]; size: number; version: number };

export class MemoryContent implements Content {
  #cached: Image = { pages: [], size: 0, version: 0 };
  #durable: Image = copyOf(this.#cached);
  /** Like Linux, the simulation does not write a page again after its sync has failed. */
  readonly #abandoned = new Map<number, Buffer | undefined>();

  get size(): number {
    return this.#cached.size;
  }

  read(into: Uint8Array, position: number): number {
    const length = Math.max(0, Math.min(into.byteLength, this.size - position));
    for (let done = 0; done < length;) {
      const start = (position + done) % pageBytes;
      const page = this.#cached.pages[Math.floor((position + done) / pageBytes)] ?? zeros;
      done += page.copy(into, done, start, Math.min(pageBytes, start + length - done));
    }
    return length;
  }

  write(bytes: Uint8Array, position: number): void {
    if (bytes.byteLength === 0) return;
    const { pages } = this.#cached;
    const first = Math.floor(position / pageBytes);
    const count = Math.ceil((position + bytes.byteLength) / pageBytes) - first;
    const memory = Buffer.allocUnsafeSlow(count * pageBytes);
    memory.set(pages[first] ?? zeros);
    memory.set(pages[first + count - 1] ?? zeros, (count - 1) * pageBytes);
    memory.set(bytes, position % pageBytes);
    const isBlank = memory[0] === 0 && memory.subarray(1).equals(memory.subarray(0, -1));
    for (let index = 0; index < count; index++)
      pages[first + index] = isBlank ? undefined : memory.subarray(index * pageBytes, (index + 1) * pageBytes);
    this.#cached.size = Math.max(this.size, position + bytes.byteLength);
    this.#cached.version += 1;
  }

  truncate(size: number): void {
    if (size < this.size && size % pageBytes > 0) this.write(zeros.subarray(size % pageBytes), size);
    this.#cached.pages.splice(Math.ceil(size / pageBytes));
    this.#cached.size = size;
    this.#cached.version += 1;
  }

  /** Returns the function that completes the sync. A sync covers only what was written before it began. */
  beginSync(): () => void {
    const image = copyOf(this.#cached);
    return () => {
      for (const [index, page] of this.#abandoned) {
        if (image.pages[index] === page) image.pages[index] = this.#durable.pages[index];
      }
      if (image.version > this.#durable.version) this.#durable = image;
    };
  }

  failSync(): void {
    for (const [index, page] of this.#cached.pages.entries()) {
      if (page !== this.#durable.pages[index]) this.#abandoned.set(index, page);
    }
  }

  /** Each sector that was not synced survives with the given probability. The file may end anywhere in between. */
  losePower(survival: number): void {
    const [cached, durable] = [this.#cached, this.#durable];
    if (cached.version === durable.version && this.#abandoned.size === 0) return;
    const pages = [...durable.pages];
    for (const [index, page] of cached.pages.entries()) {
      if (page !== pages[index]) pages[index] = mix(pages[index] ?? zeros, page ?? zeros, survival);
    }
    const between = durable.size + Math.floor(random() * Math.max(0, cached.size - durable.size));
    const newSize = random() < survival ? cached.size : between;
    this.#cached = { pages, size: Math.max(cached.size, durable.size), version: cached.version };
    this.truncate(random() < survival ? newSize : durable.size);
    this.#durable = copyOf(this.#cached);
    this.#abandoned.clear();
  }
}

function copyOf(image: Image): Image {
  return { ...image, pages: image.pages.slice() };
}

function mix(former: Buffer, latest: Buffer, survival: number): Buffer {
  if (survival === 0) return former;
  const page = Buffer.from(former);
  for (let start = 0; start < pageBytes; start += sectorBytes) {
    if (random() < survival) latest.copy(page, start, start, start + sectorBytes);
  }
  return page;
}

export function bytesOf(content: Content): Buffer {
  const bytes = Buffer.alloc(content.size);
  content.read(bytes, 0);
  return bytes;
}
