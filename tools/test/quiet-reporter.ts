/** Shows the progress of a run, and the details and output of failed tests only. */
import { DefaultReporter, type TestModule, type TestSpecification } from 'vitest/node';

const progressEveryMs = 60_000;

export class QuietReporter extends DefaultReporter {
  #total = 0;
  #finished = 0;
  #printedAtMs = performance.now();

  constructor() {
    super({ silent: 'passed-only' });
  }

  override onTestRunStart(files: readonly TestSpecification[]): void {
    super.onTestRunStart(files);
    this.#total = files.length;
  }

  /** A terminal has Vitest's live counts. A log gets a line about once a minute instead. */
  override onTestModuleEnd(module: TestModule): void {
    super.onTestModuleEnd(module);
    this.#finished++;
    if (this.isTTY || performance.now() < this.#printedAtMs + progressEveryMs) return;
    this.#printedAtMs = performance.now();
    this.log(`${this.#finished} of ${this.#total} files have finished.`);
  }

  protected override printTestModule(module: TestModule): void {
    if (module.state() === 'failed') super.printTestModule(module);
  }
}
