;; The long division of crc64.ts, which also has the assembled bytes.
(module
  (memory (export "memory") 5)
  ;; XORs seven earlier bytes of the quotient into each byte of [$at, $end), in steps of 16 bytes. $earlier is the place
  ;; in the quotient that lies 3118 bytes before the first of them, so the offsets are the divisor's lower exponents.
  (func (export "run") (param $earlier i32) (param $at i32) (param $end i32)
    (loop $next
      (local.get $at)
      (v128.load (local.get $at))
      (v128.xor (v128.load offset=0 (local.get $earlier)))
      (v128.xor (v128.load offset=487 (local.get $earlier)))
      (v128.xor (v128.load offset=776 (local.get $earlier)))
      (v128.xor (v128.load offset=1336 (local.get $earlier)))
      (v128.xor (v128.load offset=1459 (local.get $earlier)))
      (v128.xor (v128.load offset=1718 (local.get $earlier)))
      (v128.xor (v128.load offset=2108 (local.get $earlier)))
      (v128.store)
      (local.set $earlier (i32.add (local.get $earlier) (i32.const 16)))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end))))))
