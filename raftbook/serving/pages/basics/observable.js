// A value with listeners.

/** @template Value */
export class Observable {
  #value;
  /** @type {Set<(value: Value) => unknown>} */
  #listeners = new Set();

  /** @param {Value} value */
  constructor(value) {
    this.#value = value;
  }

  get value() {
    return this.#value;
  }

  /** @param {Value} value */
  set(value) {
    if (Object.is(value, this.#value)) return;
    this.#value = value;
    for (const listener of [...this.#listeners]) listener(value);
  }

  /**
   * Calls `listener` with the present value and with each new one. Returns a function that ends it.
   * @param {(value: Value) => unknown} listener
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    listener(this.#value);
    return () => this.#listeners.delete(listener);
  }
}
