/** Advances the MD5s of several bodies by the same number of bytes. md5.wat.ts has the text of the kernel. */
import { brotliDecompressSync } from 'node:zlib';
import { KiB } from '../units.ts';
import { loadWasmKernel, type WasmKernel } from './wasm.ts';

/** The assembled kernel, compressed with Brotli, because its unrolled steps would fill hundreds of lines. */
const compressedBase64 = [
  'G5qLs5ERbBwAobeBKgIbB4DQZx2RdFGuA1QPCdyQgdbQ9xpEhEY0T6Hx8bUU1OsYNHM8/TkxKPeLxW//vifaE43+yT9AjGLr9DcWUeFngDuJRf7b',
  '/0/XbzK7/32xYH4H84pDucG8KP8HKrNKE2Q9yRRlijJFGcwH88H8YRJQmWIHwbL2fBmcN0BHrIztrQs2xkBzveZ5T3vrQcoB/BI8sfSKbM3d2jEV',
  'Jmckem2HB4gI8N9ajIPhJ0tYuiVIP8EULEGfKsey82dCLNcKCwwNzFTHybJKCF+GDfj/7yr1/jpNQ9WFY0sW4Y5wj70SyLJqbFk2wdnAckI19kHi',
  'ARrAEAd6v4vSPwEeMNt+XXQB2jWqRA++9pO0kyX4cJz3Nbq9sE/1C3UlTszCQI1VlRGy/teyZl/3hjZ/djaclG3Fzc3U/oJHSJJChagR5l+TrDyE',
  'xTucuYeiJRIH/FfTkqpV/ebOtvZCYlxTW7+NIkMbNc7MzIy4RrtzGZowOFGb5EHkHEtatjEOUkuWBsM9ECo/P7hsu02cCHVBhujk5O4P7Bp35EOW',
  'OsFsSp28fUoPjfnARwuLfoetjhDC6ZB9ziHRJw8dEoVWEk+/OC0FR7S0upL+38WlKOzau020dNyJJD0Z6HQf8sRUhJL7hC2kkpq/7FOvUALCbyq+',
  '4/0+57C6WIK5OQbkAGgH5GDucRdA850A1YPeK+/3TSdGgYENAylgsHs1TRQpKgJIJpHSAOH1+n0m+PgYADNoLAkA6A70G9STfhOQrOP5IXMRyyJe',
  'UhIW72KKztP8CSxXBlNz56OQAwdE1Wg0Xw6OJPxhcMcHjmSjXwS1l8kSawkrFrU0WUKUW8BqC8UKRJaChXlzoT81Z08Gkep1rpB+ModAduYe/SK+',
  'SmynUnv9waqaNcBG5C/D0CsKmwpBHYhRBzjivpB7OmFNHvEArHoAI+ULlFMHI8EENPOUaMDVT5AcSh4rjQA4VOZEQTyKnHYvlhBF1FzlwlpJ6eDl',
  'sLxKVSTgnD5tp24uYTmMYmEBFvYwkxnxv/DOqWIgsfMJyuFKtF1ooPPk4d+n/7oGAX6n9GXEol/rGhrDqix5rHf+ukYg6p43CNk8163VfamlM0rs',
  'zwDUtH4z9XPx1hr/9YWT0PgGJ/+P4V6EaenGvlQUZG26gF5GhKcxmhA1AXEZIwbeAwotGi7JJxDUsi20PwJEm5ziGM1g+9oMwUo8kO9TUxXS3edQ',
  'e98IO/Be8TDpJXP3wByndsOuOqOw9kDIGPEA3UUn5n8/Q/dms8bVvdmdEtqnm/+T4MnuktBJNJpiY2cC6QndXRTrZkAD3L5gVmoEKW7MC7UDsRti',
  'MsRYCJOlcnhwLqBMNebFkDC4w1t7unAv2HKssqEchUJwU3vVEo9J8gQ6os9i0/gzD5HCBVxDGEqMlcKjj/fYB+hl77/+4VveLTo7302CA5qsze9R',
  'UdHJNFGRFm2/Y6OyAQs5zwJpjIVQCbOnSwuenwokEZRUJbPbyoWenwskMQArcPb2e4HzS4EkitAqdHaawpDlPxNIvE7eOTq5iQxvL53cRca6By2+',
  'DwPp8yp5n+rEYjS8mXXyAhnbjrf6fRNIm1Zo3xQXvw+BNHqNvHN2wshYt9fl93sgfV6hfQte/f0OpNGr5H26k/9owL6Z7+wi11s+fYHhX9L0t9fJ',
  'fVQf3qDUbDscdM+Hq+LJK6By2yGi2XuvKo9vEepnw4aTm2jEfihpL6FjHVbPZxcn//HO8BnHiUEzfBZy8gLN2M9M7dV1Na2fzVZOLqEZPoM5sWiG',
  'z2pOvqMR+5muvfkf67B6Pvo5eYh3ho+IThgN2IySXKsfz70VHDjmo2a7ih8Xt4EDx3gYZTc74gZw4BiPq82J/jHdjf/AMZ5n2e9xSTVk4jVikLCZ',
  'iTlPkGg1NTfb5ZXUYzNXcyUhkUzeRjIkbGZzdhsk2kzvzU33mKQaq/Ge/RiXSAIAI4wEiQiM/EfCKkRotrMrqccyZmA+w1iGKiyyCMhDVE0KWAQW',
  'kN+oiBXYpRp/bIXXV0lLqiTJhxPGaHg84uQSMrYZCsPH9VmN9jlLs0deo1XJwxgnFhnrxKa9MI5Pa7ROdZheMVqVPPpx8h0pmg85MUhZh0jtvfXK',
  '6uRJk5NzyPA4yskLZByOZVafqaKishULTRTbxKoWqduiUhvlbxvzro/5MR8O+Xp5tKklPA6sj9vbv/m9Z2HFRSaMR2O5L29CYFZfdILDkdgTNzlV',
  'qy42wQHUu/omRW/lxSM4BmpH3cR8rrhAArt2+RAPBCFLPukDidGAfBxY/ngTPr9w+cgQBGO05HNFkAJZ8uFj9dYQttmS5fPJ8jIQRrtq+RATFIQG',
  '5JPO+h1G+IZLlk9DqyuKMNqFy0emIAQ5/lSuurjftLfeejqWtyJ/XW9g/ag2nyBxq3Pa1aXRj3LjOdS3Ks9dthD9KLafDVjfVO7rEYSm5PNhPtK0',
  'dfCOxsgeIXgHRONmj0A0IBpLe6RAA/5UfL3eEVuD9Y3G3B7x0IBoHO4RjAZEY3OPwtCUfLzOR+y2Dt7RFN4jb7wDomm9R0FoQDLVZwd+ebotOuFI',
  'pv7r0/Tlgr0QnfAEvQDn5hnuQSc8OXOwfLm8mvruc8ITVAtcdugyQwnKBxBIDFk9wZ8OMQkLjOVR3jFzySoO3nfEJChBQGRiCGoSEI8YoiJleW0+',
  'm9xQsqaFywVdJkEXAwoihqCtASHEEPY5y6OzY+eSNz58haSxlhWktRDIm1RiF+LuiP+0SakLyAumb0/m7itUzeDSEgoURKMlb6pAPOLJ6yy+Z3Xf',
  'aGp55bU8vrvRDy7uxUAwGZCXZ+s31dk3mlpesPHRmEY7uLyFA4URS17VgUAyIu/z1tfijp1dXvqB2MSSN4MgBXHEldSHU8pgIUgLszgA04EcbqN0',
  'O4/f+Hu/1eP/99p/m35X7+NST0jhOHM9rlr9W1t2LUmsNkL7YLge9oS7pBmhvRBYB3pacFKM0B4Qr8U9ZUFJRmg/gNagnlSlBAMU7ycln0rXAMWl',
  'JF2pGqC4ZMwsuZZB8V5SsbcOrDdGqCheBy88ERoemFrJULiHlFQxudqA4n2k4pMdsCdCRjrTaxmK95CSmKZWG1C8l5TsNVkDiktScRNrjlA+dSEM',
  'u0SF04xQLnkBBLpcmVOMKJu4GMRdptZJRiiTvghAXargCQxq2H9Sqp5e0VDD3hMz+tSahlpKzPyTZVBDqYU4BAgZapCak4CWoYb8U3McUDKoQWrO',
  'BFKGGqTmYCBkqEVKTge6RYMack/MEEG1aVCLxIwTpAw16JYaLHy8Otc5zyLMzDsBAwbdjiGfNZiZdwIWDUqGfHZgAf/pmTjIztB58n8BdaDLg9ga',
  'FOWGgA+ElkGRBJwilAyKJOAlIWUoyg8BtwkhQ5EE/Ci0DIok4FihZFCk2+5pIVsxKMgNAdOLTykvtYIiYIuZAS8lQsA443NdSwmKgLWGbMegKD+E',
  'zDe+rs0r5mHOkXDoOHjoJQeyjoSNx8FvL1mccTS8PmRbOyiD1qOe9AMR2wHFuaRkGqI1QLFUnEW+iuRcL8ojJfcR2doAxbmkYlFyYL1EyPiY6LYM',
  'xXkk5HXydbVeMcolFUOUg+9eIlRcUw6MlwglaxXd2oDifFLyX1EaoFgqJi0HL7xE/HadXNNFGegC6ZKJmTBds7AKpT0bW/D3ni6wH154nO2Qu88T',
  'J4jn6fQcE3NMzDFxclWd5m6f1u1wx7dcvQO3ly9P1fPyMXtL9V788nBR4f6Xg5Tw4M3t58iCO2DgoGILtQ4eMnSY+gLQ6+79rvO67R2d/6GLG7q6',
  'e3pHjxk7TnETcdefy2f4tXbV0vmnenyS6/BDt8b5J32cf+oH8pXeE46u/yAhBun8UT7Qn4Jiiu7ZbOqzelNvN7xNii1J1zYD6qP6qD5aR9u0cEm7',
  '5k296319NvzCP9J2A7D7dOyOdv3F355NfVwf18eb2KOYomGEo77qq7425RRbEljhqNf1ul5vtFO4pGDhqO/6vj6Jl2mH537onn53zM3/7egGJG5+',
  '4eY704U/P/7v8fOBeLzp/GB+4ub/pgJ13e/GbRwGm6gwcypc02HRSS4P0k4aN176c3Ox2fiyMZYl2ud6kUMSniSXgWMvXY/u+3eTmGx8WWhzCXqv',
  'B2dIw5P08iJs0vHmqp+bg87Gl4uyLpG+1434m6VbWuQAWUSGiTCYCIONsNgIC0cwHMGDH31Yv7xT0i1uA4giyuiIMlFEGR1RJooooyPKuIW6bFID',
  '4RbqzKQGwi3U2UkNhCP+dAv90SGjyo+jZ6zDd6eZZddINr4Z7BcbW4uFzVFly10gXT7SY8eoJrZ8sTC1SOmosuXu4rh7KkWXFgo7vrjoWiz8cFTZ',
  'cpcIL4+Y2DGKJ7Z8cVC1WJhskguYkOx3sm3C7ySaAIdYOMSShTBZCA86+sB+dddI0k1uE3BIlQ6pEoZUiUOqRCFVdEgVN1FnihqIMOQgbiI4xHZc',
  '1EA45KDb6Fcyqt27po+cdGt1tFCuX1iTpZYBgx+9r2tr0nH9SO35OzK6TBdWmDk9MDFNE0546EJ1UqBQWJO11rexv1OmacEJ70/JHo0tlOnAOvVp',
  'wNfO+jFanQ1ZCs1O1EHMHq4PYvYgfWxI1Eyi5sH4f/v1YZhW1wnVdWJ1nVBdJ1bXSXWdUteJ1BOtnlg9afXE6kkfGxI1k6i5LKOnsX6w7e7EOFt6',
  'To1v24KRba1LXLC0k66rp1qXuGBjyVLrFtYFO/bScd/H6pKZf7E2s6l1v83wXGRhk57Xp/Q2mYKVNevsZXIH9vPZ3fEh1RtSvSHRWxK9ResZreey',
  'DP5lTWZ3r98cxrG+SeubpL5J6ZtY36T1TVK/KP0i0i+0fhHqF/HxhdYzWsirh/32u6hHvSfXIS7eKXKDZUuZlHbbl5e+Vd0k7rpzQ+Zuui7Num13',
  'xK8dfsJfC7/x8eB9bn/oit7OCw7NOTx5ZIUTT/G/zs5amyO8++d2+m31QSvMK455GZnRSY0tcPrz45IIXIEf41A66xZrbp7QYPb3ppFKMfkPgRPX',
  'XQl+ZzIRX/Gew65VoAUiO7ERwTWMip0Lw+7wde/2cS6HXk7kyduP+9BlRHTxoePlPFt7HQWlXVpJ5kxJB+15TTspX3A+BdayslH61r69QV0tWibl',
  'A7NUoWx+Ub9/iM/Vi9MmKON2LHZ98bFi6YU2I9e74xVoC+rv8fle7Di2SEI86USvA0zvl3bDODFQyrxt7LlcLCytok1S084kXraDHy/fVK7vOvgd',
  'D9Oha6h3Q3ouwqJZUt68+4F77lIhhNEBE0Uf6AweETU2NLYf+c/aa2ZypKsWPoRKfDbB2eFLccQWVxzCrYTZAw==',
].join('');

/** Up to this many lanes, the kernel works only on those that are in use. Above it, it works on all. */
export const scalarLanes = 4;
export const maxLanes = 8;
/** The most input that a lane takes in one run. */
export const tileBytes = 32 * KiB;

/** The address of one of the four words of a lane's state, which are in little endian. */
export const stateAt = (lane: number, word: number): number => (word * maxLanes + lane) * 4;
/** The gaps keep equal offsets of different tiles from competing for the same lines of the cache. */
export const inputAt = (lane: number): number => stateAt(0, 4) + lane * (tileBytes + 64);

/** `run` hashes `bytes` of the input of each of the first `lanes`. They must be a positive multiple of 64. */
export type Md5Kernel = WasmKernel<[lanes: number, bytes: number]>;

export function md5Base64(): string {
  return brotliDecompressSync(Buffer.from(compressedBase64, 'base64')).toString('base64');
}

/** The kernel keeps nothing between two runs, so all bodies share it. */
const loaded: { kernel?: Md5Kernel | undefined } = {};

/** Returns undefined if the CPU cannot run the kernel. */
export function md5Kernel(): Md5Kernel | undefined {
  if (!('kernel' in loaded)) loaded.kernel = loadWasmKernel(md5Base64());
  return loaded.kernel;
}
